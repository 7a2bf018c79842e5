"""Actor registry: hosts, actor definitions, instances, placement, and the records that the whole runtime shares.

Actors are virtual, as in Orleans: an actor is activated by a call and passivated when it is idle. Each node computes
placement by rendezvous hashing (Thaler and Ravishankar), so there is no directory of activations.

Invariants:

- Nodes that see the same hosts for an actor choose the same owner for it. Their views may differ, so placement is only
  a hint: the safety of an opaque state depends on ballots (`claims`).
- The hosts of an actor agree on its kind and on its state type. A host that disagrees is refused (`conflicts`).
- An activation changes its phase only as `phases.TRANSITIONS` allows.

Read `records` and `phases` first, then `placement`.
"""
