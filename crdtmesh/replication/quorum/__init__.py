"""Quorum reads and writes, and the voter list that they depend on.

Replication is leaderless, with a consistency level for each request, as in Dynamo and Cassandra. The node that receives
a request coordinates it. Writes under a ballot add the prepare and accept phases of Paxos (see `agreement`).

    coordinator                       voter
    write    CONFIRM events   ──►     waits until the events are applied and on disk
             ◄── CONFIRMED
    read     READ entry       ──►
             ◄── REPAIR, HAS          the events that the coordinator lacks, then the voter's applied set
             REPAIR, CONFIRM  ──►     write-back, only to voters that lack events of the entry
             ◄── CONFIRMED

Invariants:

- A voter responds only after the state that it reports is on its disk.
- All responses in one majority were given under the same voter list (`voter_registrations`).
- A node with a new or lost disk counts toward quorum only after it has caught up (`recovery`).
- A voter is removed only after the remaining voters have fetched the state of a majority (`voter_handoff`).
- A read returns only after enough voters have the state that it returns.

Read `messages` first, then `coordinator`, `writes` and `voter`. `quorum` wires the parts together.
"""
