"""Jobs and durable messages beside Dramatiq and NATS JetStream: the cases of `other_systems` for durable work.

Every system syncs each write before it acknowledges the write. A job returns its argument, and the client waits for
that result and checks it. A message counts when a consumer has received, checked and acknowledged it. CPU time is
summed over the servers, the workers and the client.

| Case | Peer | Nodes |
|---|---|---|
| `dramatiq_jobs` | Dramatiq with its results backend, on one Redis | one |
| `nats_messages` | a work-queue stream with a pull consumer | one |

The consumers of crdtmesh and NATS do not wait for the server to confirm an acknowledgement.

Each module of this package has `start`, which returns the servers of its system, and is also that system's client.
"""
