"""Replication: stores the shards of one node and keeps them converged with those of its peers.

Entries are delta-state CRDTs (Almeida, Shoker, Baquero 2018, "Delta state replicated data types"), and every node holds
all of them. An update becomes one replication event: a range of dots and their deltas. The node logs the event and
pushes it to its peers (`push`). `anti_entropy` repairs lost pushes, and `transfer` sends a whole shard to a peer that
is too far behind. `quorum` and `agreement` add consistency levels and linearizable registers.

Invariants:

- A replica id belongs to one run of one node. It is 16 new random bytes at each start.
- An event is applied atomically. If `update` raises, nothing has changed.
- With the default durability, no reply or message reveals an event before the event is on disk (`log`). The
  exception is a write under a ballot, which the voters get sooner (`early_sends`).
- A shard tracks the events that it has applied separately from the dots that it has only heard of
  (`state.shards.shard`).
- A key has at most one open snapshot, and every local update of the key goes through that snapshot.
- The log stores the same messages that peers exchange.

This package does no I/O. Its driver (the engine or the simulator) supplies time, links and the disk. Read `replica`
first, then `state.shards.shard`.
"""
