"""Diagnostics for `crdtmesh explain`: the value, writers and contexts of one entry, locally or at a peer.

Nothing here changes replicated state. Read `explanation` first. `peers` requests an explanation from another node, with
one EXPLAIN and one EXPLAINED message (`messages`).
"""
