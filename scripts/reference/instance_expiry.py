# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rules of a template's ttl, which the guide leaves out."""

_TEXT = """
The rules of a [template's `ttl`](../guides/actors.md#instances-that-expire). They extend those of [an entry's expiry](../guides/state.md#expiry).

## What counts as a change

| Event | Effect |
|---|---|
| A turn or a direct update changes the state | The ttl starts again. That includes timers, messages and `init`, and a CRDT operation without effect, such as adding an element again. |
| A read, a failed turn or a migration | None |
| An update with an explicit ttl | That time replaces the template's. A later change can only extend it. |
| An update with `--ttl never` | The instance is exempt until its state is deleted or gets an explicit ttl. |
| An update at a node whose setting `ttl` matches the key | The setting applies instead. An instance's key begins with its template: `cart*`. |
| `crdtmesh state delete` | The instance has no state, so it ends one ttl after its creation, or now. |
| `crdtmesh state restore` | The restored state gets a whole ttl. If the backup is from before the template had a ttl, the instance is exempt. |

## Releases

| Release | An instance that changes afterwards | Any other instance |
|---|---|---|
| Adds the ttl | Gets the ttl | Never expires |
| Shortens or lengthens it | Gets the new ttl | Expires at its old time |
| Removes it | Never expires | A single-writer state expires at its old time. A CRDT or `available` state never expires, because a node that lacked that time may have changed it. |

While the hosts of a template differ, the longest ttl applies, and no ttl is the longest. A host without the ttl therefore counts as a release that removes it, even if it connects only briefly. While no host is connected, a direct update renews the ttl of the last change. A node that lacks that change uses the last ttl that it has seen declared since its start, if any.

No instance expires while a member runs version 0.5.0. The ttl of a change in that period begins when no such member is left. That version changes a CRDT or `available` state without renewing its time. If a node is rolled back to it, the ttl of all such states therefore begins again too. If no newer node saw the rollback, they stop expiring until their next change.

## How an instance ends

1. Its state is hidden when the ttl has passed by the voters' median clock. A node without a majority hides nothing.
2. About two seconds later, all voters confirm that nobody has changed the state, and it is removed. It first waits until its outbox calls are relayed.
3. Once a majority has that removal, the instance's record, timers, declared schedules, subscriptions and revisions go. Until then it is still listed. Any node finishes this step, also after a crash.

A change that is concurrent with the removal survives, and the instance regains its record, timers and subscriptions. Of a CRDT state, only that change survives.

An unreachable voter delays step 2, by at most a day (`ttl_wait_s`). Meanwhile a call or an update continues a hidden CRDT or `available` state, because that voter may have changed it. Changes that are made in a longer partition, at a partitioned non-voter, or in a partition while a node is short of memory may fail to keep such a state.

A change or a creation takes its time from the clocks of a majority, so a minority of slow clocks ends no instance early. If a node lacks their readings, as in a partition, at its start, or while it is idle without a host, the instance has no expiry time at first. Its ttl begins when a node with those readings has the change, usually within two seconds. A single node trusts its own clock, so set that before the node starts.

## What can create it again

Waiting durable messages and delayed calls still run, and create the instance again with an empty state. So does a client's late retry: the operation ids of a single-writer state end with it. Choose a ttl that is longer than your clients retry, or call with `existing=True`.
"""


def instance_expiry() -> str:
    """Returns the page's text."""
    return _TEXT
