"""Turn execution: dispatches calls to hosts, applies their results to the state, and holds replies until commit.

This is the turn-based concurrency of the actor model, as in Orleans. Opaque states are written under ballots, as in
CASPaxos (Rystsov), and durable effects use a transactional outbox. A normal turn goes as follows:

1. For an opaque state, the activation gets a ballot and the state from a majority (`state_access`).
2. The node sends the host the state, if the host's copy is stale, and then the turn (`dispatch`, `host_copies`).
3. The host returns a result with operations or a new state, and the node writes them (`responses`, `results`).
4. Once the write has reached its consistency level, the caller gets the reply and the effects start (`replies`).

Invariants:

- A turn's changes, operation id and outbox calls are written atomically.
- No reply reveals state that has not been committed.
- A caller gets at most one reply. It gets `not_applied` only if the turn's write can never take effect
  (`in_doubt_writes`).

Read `dispatch` first.
"""
