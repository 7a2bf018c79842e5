"""The lease under which a node starts durable work, and the voters' clock.

Both come from the voters' responses to the same periodic request.
"""
