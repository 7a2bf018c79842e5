"""The actor runtime: virtual actors, as in Orleans and Spawn, over replicated state. It does no I/O itself.

Read `runtime.Runtime` first: it takes all inputs. `definition`, `messages` and `errors` hold its types. A call passes
through these packages:

- `registry` says which actors exist, `placement` where they run, and `hosts` which local process runs them.
- `routing` sends the call to a local host or to a peer.
- `turns` dispatches it to the host, applies the result to the state, and holds the reply until the commit.
- `effects` makes the further calls that the turn requested, and `topics` publishes its message.
- `durable` runs stored and timed work: durable calls and messages, jobs, schedules, timers and projections.

`liveness` says which other nodes have failed, and `standing` whether this node's copy is good enough. `model` has the
records in memory, and `state` the stored formats.

Invariants: each call gets exactly one reply, unless its caller cancels it or disconnects. A successful reply is sent
only after the state that its turn could have seen is on disk.

The components share a `Kernel` and receive their dependencies as constructor arguments. To call a component that is
constructed later, they use a table of callbacks, which `wiring` fills.
"""
