"""The replicated state of one node: systems, their shards, and the entries in them. Sends no messages.

An entry is the dot store of a delta-state CRDT (Almeida, Shoker, Baquero 2018). All entries of a shard share one causal
context, so an entry needs no version vector and a removal leaves no tombstone. An entry is *bottom* if it has no live
dots. A *companion entry* is a hidden entry in the same shard that holds another entry's expiry time, operation ids or
outbox calls, so that one event can change both.

Each shard has three nested sets of dots: the known set (its causal context) contains the applied set (the dots of the
applied events), which contains the trim point (the dots that are no longer indexed). The dot index maps every known dot
above the trim point to its entry. Read `shard` first, which explains these invariants, then `events` and
`shard_entries`.
"""
