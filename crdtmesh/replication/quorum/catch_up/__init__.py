"""Finds what this node lacks after a start or an absence, and when it may count toward quorum.

`anti_entropy` and `transfer` then fetch the missing events.
"""
