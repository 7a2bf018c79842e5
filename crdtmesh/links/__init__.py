"""Peer links: one multiplexed connection for each pair of nodes, with bounded queues and credit-based flow control.

Delivery is at most once and in order within a channel, and a new link does not resend the messages of an earlier link.
With TLS, the certificate proves the peer's name, so a node cannot forge another node's acknowledgements. Control
messages are sent before invocations, replication and repair, and no channel starves.

    dialler                     acceptor
    hello              -->      checks the hello; the manager admits the peer
                       <--      hello
    messages, credit   <->      messages, credit; ping and pong when idle
    goodbye            -->      (either side)

Read `session` first: it is the core, without I/O, and `manager` connects it to sockets. `frames` defines the wire
format, and `peering` decides which node dials. Names are loaded on first use, so that simulating sessions does not load
asyncio.
"""

import importlib
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from crdtmesh.links.counters import LinkCounters
    from crdtmesh.links.errors import CloseReason, LinkError, MessageTooLargeError
    from crdtmesh.links.frames import Channel
    from crdtmesh.links.manager import LinkManager
    from crdtmesh.links.options import LinkIdentity, LinkOptions, PeerAddress
    from crdtmesh.links.security import LinkSecurity, is_loopback
    from crdtmesh.links.session import LinkSession
    from crdtmesh.links.states import LinkStatus

__all__ = [
    "Channel",
    "CloseReason",
    "LinkCounters",
    "LinkError",
    "LinkIdentity",
    "LinkManager",
    "LinkOptions",
    "LinkSecurity",
    "LinkSession",
    "LinkStatus",
    "MessageTooLargeError",
    "PeerAddress",
    "is_loopback",
]

_MODULES: Final = {
    "Channel": "frames",
    "CloseReason": "errors",
    "LinkIdentity": "options",
    "LinkCounters": "counters",
    "LinkError": "errors",
    "LinkManager": "manager",
    "LinkOptions": "options",
    "LinkSecurity": "security",
    "LinkStatus": "states",
    "MessageTooLargeError": "errors",
    "PeerAddress": "options",
    "LinkSession": "session",
    "is_loopback": "security",
}


def __getattr__(name: str) -> Any:
    module = _MODULES.get(name)
    if module is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"{__name__}.{module}"), name)
