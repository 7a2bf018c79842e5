# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rare cases of storage, which the guide leaves out."""

_TEXT = """
The details of [storage](../operations/storage.md) that most clusters do not need.

## Growth

Finished jobs, acknowledged messages and expired keys are removed, but a new node still grows until these limits are reached:

| What a node keeps | Limit |
|---|---|
| Removed entries, which `crdtmesh_replication_entries` still counts | They are dropped in batches, once all members have applied the removals. The count therefore rises and falls, by up to about 16,000 for each system, at about 1 kB each. |
| The log, and SQLite's write-ahead log | A checkpoint starts at 1 MiB or 5,000 rows, and within five seconds of an entry's deletion or expiry, but for that reason at most once a minute. SQLite reuses free pages, and does not shrink its file. |
| Recent changes for `crdtmesh state explain` | About 8 MiB of memory |
| Decoded entries; the others are kept in a compact format | 2,048 entries, about 2 MB. The limit grows to 32,768 entries, about 40 MB, while that many are in constant use. |
| Expiry times | 8 bytes for a time that is more than 15 minutes away, and about 400 bytes for a nearer one |
| The keys that a connected client has used | About 90 bytes each, for up to 36,864 keys (3 MB), or 65,535 (6 MB) with an SDK of version 0.5.0 or older. Up to 32,768 of them take about 750 bytes more while they are in constant use, and for a minute afterwards. |
| Recent pushes, to detect two processes with one replica id | 1,024 messages or 4 MiB, and their index |
| The names of called actors, even after their deletion | 65,535 for each connection of a client or host, about 12 MB |
| Operation ids | Ten minutes, and 1,024 for each key and source |
| A voter's ballot promise for each linearizable register, lock, single-writer actor and job with your own id, even after its removal | 262,144 promises, which take about 50 MB of memory and one small row each |

A connection's keys and names are freed when it ends. A watch stays for another minute, so that it can be resumed.

Promises and names fill last: an application that creates and deletes 25 single-writer actors a second gains up to 1 MB a minute, and levels off after three hours.

## Pods with random names

With `--store-claim`, a node takes a store that no running node holds, together with the name of that store's node. It creates a store only if all are held. The store of a killed node can be claimed after 10 seconds, and a starting node waits for that. At an orderly stop the node leaves the voter list, so a rollout with surge pods keeps its majority. If all nodes stop at once, one stays a voter, so any number of pods can start later.

Nodes claim only stores of their own `--store-pool`, which defaults to `--system`. Give each Deployment its own pool. A certificate is bound to a node's name, so nodes with certificates need stable names, as in a StatefulSet, and can't claim.

The running nodes of a pool delete a store once its node has left the voter list and a majority of the voters has stored all of its data. A killed voter's store therefore stays until it is claimed, or until you run `crdtmesh members remove`. `crdtmesh stores` lists all stores. Delete the store of a retired node with a stable name by `crdtmesh stores delete`.

## Semi-synchronous replication

MariaDB's semi-synchronous replication turns asynchronous when no replica responds. To prevent that, set `rpl_semi_sync_master_timeout` to at least a year (`31536000000`), and leave `rpl_semi_sync_master_wait_no_slave` on. A node checks both when it starts, and `status` warns. Also set `rpl_semi_sync_master_wait_point = AFTER_SYNC`, so that no commit is visible before a replica has it.

## Lost commits

A running node notices that the database has lost commits, and exits. A starting node compares the database with a record in its data directory, which is at most 2 seconds old. In both cases the node then behaves as if it were restored from a backup: it warns, and catches up before it votes. If its store has vanished, the node refuses to start until you restore it or run `crdtmesh stores accept-loss`. A node that was stopped and has lost its directory can't notice either loss.

## Spawn's variables

| Variable | Effect |
|---|---|
| `PROXY_DATABASE_TYPE` | `postgres` or `mariadb` select a database, `native` selects SQLite |
| `PROXY_DATABASE_HOST`, `_PORT`, `_NAME`, `_USERNAME`, `_SECRET` | The connection, with Spawn's defaults |
| `PROXY_DATABASE_SSL`, `_SSL_VERIFY` | `sslmode=require`, or `verify-full` with both |
| `SPAWN_STATESTORE_KEY` | A storage key. A key file or `CRDTMESH_STORAGE_KEY` takes precedence. |

With Spawn's database variables a node [claims a store](#pods-with-random-names), unless `--name` or `CRDTMESH_NAME` is set. Its pool is `PROXY_ACTOR_SYSTEM_NAME` and `PROXY_APP_NAME`. The variables for pool and queue sizes have no effect, and Spawn's own table `snapshots` is not read. `CRDTMESH_STORE=sqlite` overrides the database.
"""


def storage() -> str:
    """Returns the page's text."""
    return _TEXT
