"""A running node: wires the cores to the disk, the links, gossip membership and the client endpoints.

The cores (`replication` and `runtime`) do no I/O, and `engine` drives them. This package builds these parts from the
settings, and starts and stops them in order. A node belongs to one event loop, and user code runs in another process.

Read `node` first: it has the order of the start and of the shutdown. The subpackages are:

- `actors`: the host process of `up --actors`, and the announcement of its actors to other nodes.
- `data`: the store, the data directory and backups.
- `members`: gossip membership, this node's address, and the lag of peers.
- `rights`: rights of bounded counters across restarts.
- `security`: certificates, keys and access control.
- `voting`: the voter list and the bootstrap of a mesh.
- `warnings`: the warnings that `status` shows.
"""
