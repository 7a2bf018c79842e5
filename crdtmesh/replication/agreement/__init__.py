"""Ballots, promises and stored values of linearizable registers and opaque states.

Each key is a separate register in the style of CASPaxos, without a log or a leader. An activation is the proposer. It
prepares once, and then writes repeatedly under the same ballot until it is preempted. `quorum` sends the messages:

    proposer                          voter
    PREPARE key, ballot      ──►      stores the promise, unless it has promised a higher ballot
             ◄── REPAIR, HAS          its state of the key, which the proposer joins and builds on
    ACCEPT events, ballot    ──►      once for each write
             ◄── ACCEPTED             lists the writes for which it has promised a higher ballot

Invariants:

- A promise is on disk before another node learns of it.
- A voter never confirms a write whose ballot is lower than the ballot that it has promised.
- Among concurrent values, the greatest stamp (ballot, write number) wins, regardless of the clocks.

Unlike in Paxos, a refused write still replicates, so a later proposer may adopt it
(`runtime.turns.ballots.in_doubt_writes`).

Read `ballots` first, then `promises` and `registers`.
"""
