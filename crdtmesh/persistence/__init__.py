"""Durable storage behind one narrow protocol: a write-ahead log with checkpointed state rows, and group commit.

A core writes commit groups of records. Every store guarantees:

- A group is atomic: after a crash, either all of its records are stored or none is.
- Groups become durable in order, so the completion of a group also covers all earlier groups.
- After a failed commit, nothing more is written.

The node wakes its event loop only for completions that something waits for. It notices other completions, such as that
of a peer's push, in its next loop iteration.

Read `base` first for the protocol, then `threaded` for the writer thread. `sqlite` and `sql` are its backends, and
`row_codec` adds checksums or encryption.
"""
