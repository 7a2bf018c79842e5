"""The actor runtime: virtual actors, as in Orleans and Spawn, over replicated state. It does no I/O itself.

Read `runtime.Runtime` first: it takes all inputs. `definition`, `messages` and `errors` hold its types. A call passes
through these packages:

- `registry` tracks hosts, actors and activations.
- `routing` sends the call to a local host or to a peer.
- `turns` dispatches it to the host, applies the result to the state, and holds the reply until the commit.
- `messaging` makes the further calls that the turn requested, and publishes its message.
- `liveness` says which other nodes have failed.
- `durable` runs stored and timed work: durable calls and messages, jobs, schedules, timers and projections.
- `state` defines the stored formats.

Invariants: each call gets exactly one reply, unless its caller cancels it or disconnects. A successful reply is sent
only after the state that its turn could have seen is on disk.

The components share a `Kernel` and receive their dependencies as constructor arguments. To call a component that is
constructed later, they use a table of callbacks, which `wiring` fills.
"""
