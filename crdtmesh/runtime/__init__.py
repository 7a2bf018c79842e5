"""Actors: where calls go, turns over replicated state, and the replies to callers. A core, without I/O.

`runtime.Runtime` takes the commands; `definition`, `messages` and `errors` are its types. `registry` knows hosts,
actors and activations, `routing` brings a call to its place, `turns` runs handlers over a state and holds their replies
behind the commit, `messaging` runs the workflow that a turn asks for, and `durable` the work that is stored or that
the clock starts. `state` has the stored formats.

The parts share a kernel and are given the parts that they ask; calls that go the other way stand in one table, filled
in `wiring`. The actors that a node offers stand in one entry of the system `_mesh`, which only this node writes, and
which counts until the node stops or is started anew.
"""
