"""Replication beside Pekko Distributed Data, on three nodes in network namespaces: `python -m benchmarks.beside_pekko`.

`rows` has the work, which is the same for both systems. It uses a `cluster` of nodes, which checks each value against a
`ledger`. `mesh` and `pekko` implement `node`, and `rounds` stores the results. `benchmarks/README.md` says where the
comparison is unfair.
"""
