"""Jobs and durable messages beside Dramatiq, arq and NATS JetStream: the cases of `other_systems` for durable work.

Every system syncs each write before it acknowledges the write. A job returns its argument, and the client waits for
that result and checks it. A message counts when a consumer has received, checked and acknowledged it. CPU time is
summed over the servers, the workers and the client.

| Case | Peer | Nodes |
|---|---|---|
| `dramatiq_jobs` | Dramatiq with its results backend, on one Redis | one |
| `arq_jobs` | arq on one Redis, one job at a time | one |
| `arq_jobs_replicated` | arq on a Redis primary with two replicas | three |
| `nats_messages` | a work-queue stream with a pull consumer | one |

Where the guarantees differ:

- crdtmesh reports a job's outcome only when it is final: on three nodes, after a majority has it on disk. Redis
  replicates asynchronously, so a failover can lose a job or a result that was acknowledged.
- The consumers of crdtmesh and NATS do not wait for the server to confirm an acknowledgement.

Each module of this package has `start`, which returns the servers of its system, and is also that system's client.
"""
