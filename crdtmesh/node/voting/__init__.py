"""Changes to the voter lists: bootstrapping a mesh, adding this node, and removing nodes.

A voter list is a replicated add-wins set. A node adds itself without consensus once it has caught up. Removals happen
one at a time, like single-server configuration changes in Raft, and are ordered through a register that is written
under a ballot. Operators can override that order. `replication.quorum` holds the protocols that these modules drive.

Invariants:

- Failure detection never changes a voter list without the agreement of a majority.
- The last voter is never removed without a replacement.
- A single-node mesh yields before it exchanges any state with the mesh that it joins.

With `voters_max`, nodes do not add themselves. The mesh promotes and demotes them through the same register: `choice`
decides from the `candidates`, and `chooser` acts.

Read `voters` first, then `removals` and `bootstrapper`.
"""
