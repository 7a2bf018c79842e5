"""Diagnostics for `crdtmesh state explain`: one entry's value, writers and causal contexts, on any node.

Nothing here changes replicated state. Read `explanation` first. `peers` requests this report from another node, with
one EXPLAIN and one EXPLAINED message (`messages`).
"""
