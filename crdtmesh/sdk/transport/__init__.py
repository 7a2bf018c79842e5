"""The client's transport: connections to a node, batched calls, and resumption of streams.

`node_stream` holds the one connection of a client and fails over to the next address; read it first. Actor calls are
batched on one gRPC stream (`calls`). Other requests are unary calls (`unary`), which a busy client multiplexes over a
second stream (`multiplex`). On the node's own machine, streams bypass gRPC through a Unix socket (`shortcut`).

Invariant: a call is resent only if it certainly did not run. Otherwise it fails with the outcome "unknown".
"""
