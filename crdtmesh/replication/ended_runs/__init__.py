"""Keeps the cost of ended runs out of requests. A *run* is one start of a node, with its own replica id.

`base_exchange` moves their dots out of causal contexts, and `succession` decides which run may fold their counter
totals. Both wait until all members support them. `admission` checks a peer's disk against the `ledger` of folded runs.
See `docs/internals/design/replication.md#ended-runs`.
"""
