"""Rights of bounded counters: transferred at a stop, reclaimed at a start, and requested from peers in between.

A bounded counter is an escrow: a replica may decrement it only by the rights that it holds. Rights belong to a replica
id, which changes at each start, and must never be held twice. Read `counter_rights` first.
`stranded_rights` frees the rights of nodes that will not return.
"""
