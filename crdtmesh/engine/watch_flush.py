"""Flushes a watch, so that its reader gets read-your-writes without tracking its writes.

A client's call may run on any node, and its reply may overtake the replication of its write. So the node first catches
up with its peers, and then sends everything that the watch has pending.
"""

from __future__ import annotations

from crdtmesh.engine.catch_up import catch_up_with_peers, until
from crdtmesh.engine.engine import Engine


async def flush_watch(engine: Engine, token: str) -> int | None:
    """Waits until a watch has sent all writes that this node and its responding peers have now.

    Returns the number of messages that the watch's stream has sent, or None if the token has no open stream.
    """
    stream = engine.watches.stream_of(token)
    if stream is None:
        return None
    await catch_up_with_peers(engine)
    engine.woken()  # reports the latest changes to the watch
    watch = stream.watch
    reads = watch.hurry()
    await until(lambda: watch.reads >= reads or not stream.is_open)
    seq = watch.last_seq
    await until(lambda: watch.has_delivered(seq) or not stream.is_open)
    return stream.messages if stream.is_open else None
