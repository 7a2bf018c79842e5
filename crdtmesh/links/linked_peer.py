"""State of one peer in the link manager."""

import asyncio
from dataclasses import dataclass

from crdtmesh.common.silence import Silence
from crdtmesh.links.options import PeerAddress
from crdtmesh.links.peering import Backoff
from crdtmesh.links.tcp import Connection


@dataclass(slots=True)
class LinkedPeer:
    """A peer known from membership, with its link or its dial in progress."""

    name: str
    address: PeerAddress
    is_lower: bool  # our name is lower, so we dial first and our connection wins if dials cross
    backoff: Backoff
    link: Connection | None = None
    link_since_ns: int = 0
    heard_ns: int = 0  # when the previous link last received data
    silence: Silence | None = None  # None while the peer responds, and before its first link
    probe_task: asyncio.Task[None] | None = None  # watches the peer's machine while the link is up
    dial: Connection | None = None
    dial_task: asyncio.Task[None] | None = None
    retry: asyncio.TimerHandle | None = None
    trouble: str = ""  # why the last dial failed
