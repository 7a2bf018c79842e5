"""The sending side of durable calls to other meshes: limits, pauses and confirmations.

The receiving side is in `turns.deduplication`.
"""
