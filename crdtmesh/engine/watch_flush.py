"""Flushes a watch, so that its reader gets read-your-writes without tracking its writes.

A client's call may run on any node, and its reply may overtake the replication of its write. So the node first catches
up with its peers, and then sends everything that the watch has pending.
"""

from __future__ import annotations

from crdtmesh.engine.catch_up import begin_catch_up, until
from crdtmesh.engine.engine import Engine
from crdtmesh.replication.quorum.lease import FRESH_NS


async def flush_watch(engine: Engine, token: str) -> int | None:
    """Waits until a watch has sent all writes that this node and its responding peers have now.

    Returns the number of messages that the watch's stream has sent, or None if the token has no open stream.
    """
    stream = engine.watches.stream_of(token)
    if stream is None:
        return None
    await _catch_up(engine)
    engine.woken()  # reports the latest changes to the watch
    watch = stream.watch
    reads = watch.hurry()
    await until(lambda: watch.reads >= reads or not stream.is_open)
    seq = watch.last_seq
    await until(lambda: watch.has_delivered(seq) or not stream.is_open)
    return stream.messages if stream.is_open else None


async def _catch_up(engine: Engine) -> None:
    """Fetches the writes of the linked peers. A peer that has not responded after `FRESH_NS` is left out."""
    lease, clock_ns = engine.replica.lease, engine.watches.clock_ns
    if not lease.linked_peers():
        return
    began_ns = clock_ns()
    round_number = begin_catch_up(engine)
    responded: set[str] = set()

    def has_caught_up() -> bool:
        responded.update(lease.awaited_peers())
        may_wait = clock_ns() < began_ns + FRESH_NS
        peers = [peer for peer in lease.linked_peers() if may_wait or peer in responded]
        return lease.has_caught_up_with(round_number, peers)

    await until(has_caught_up)
