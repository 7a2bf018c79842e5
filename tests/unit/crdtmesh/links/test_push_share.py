"""The share of the line that pushes get beside requests, which do not wait for the window."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from crdtmesh.links.frames import MESSAGE_OVERHEAD_BYTES, Channel

if TYPE_CHECKING:
    from crdtmesh.links.session import LinkSession
    from tests.unit.crdtmesh.links.conftest import MakePair


def paced_messages_written(session: LinkSession, channel: Channel, *, requests: int) -> int:
    """Writes requests of 1 KiB while no pong arrives. Returns how many queued messages of 1 KiB leave with them."""
    before = session.queued_bytes(channel)
    for _ in range(requests):
        assert session.send(Channel.REPAIR, bytes(1024))
    while session.take_outgoing(0):
        pass
    return (before - session.queued_bytes(channel)) // (1024 + MESSAGE_OVERHEAD_BYTES)


@pytest.mark.parametrize(("channel", "expected"), [(Channel.REPLICATION, 16), (Channel.BULK, 0)])
def test_pushes_but_not_bulk_data_pass_beside_a_crowd(make_pair: MakePair, channel: Channel, expected: int) -> None:
    # A voter answers a write's request only once it has the push, so a crowd of requests must not starve pushes.
    session = make_pair().dialler
    assert 0 == paced_messages_written(session, channel, requests=50)  # earlier requests earn nothing
    for _ in range(100):
        assert session.send(channel, bytes(1024))
    assert 8 == paced_messages_written(session, channel, requests=0)  # the first window

    assert 0 == paced_messages_written(session, channel, requests=24)
    assert expected == paced_messages_written(session, channel, requests=1)


def test_requests_open_the_window_only_up_to_a_limit(make_pair: MakePair) -> None:
    # Otherwise a backlog of pushes doubles the load of any requests, and overloads a slow line that could carry them.
    session = make_pair().dialler
    for _ in range(100):
        assert session.send(Channel.REPLICATION, bytes(1024))
    assert 8 == paced_messages_written(session, Channel.REPLICATION, requests=0)

    assert 16 == paced_messages_written(session, Channel.REPLICATION, requests=64)
    assert 0 == paced_messages_written(session, Channel.REPLICATION, requests=64)
