# ruff: noqa: ASYNC109 - timeouts here are sent to the node as deadlines
"""Access tickets: short-lived permissions that an application grants to a browser client."""

import math
from collections.abc import Sequence
from typing import TypedDict

from crdtmesh.common.durations import Duration, seconds
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire.gen.crdtmesh.v1 import tickets_pb2


class TicketTerms(TypedDict, total=False):
    """The rights that a ticket gives, and for how long.

    Attributes:
        call: whether its holder may call the actors that the patterns name.
        read: whether it may read their states.
        write: whether it may write them.
        ttl: its lifetime in seconds: 300 by default, and at most an hour because it cannot be revoked singly.
    """

    call: bool
    read: bool
    write: bool
    ttl: Duration


async def ticket_for(unary: Unary, keys: Sequence[str], terms: TicketTerms, timeout: Duration | None) -> str:
    """Issues an access ticket; see `Client.ticket`."""
    request = tickets_pb2.IssueTicketRequest(
        keys=keys,
        call=terms.get("call", False),
        read=terms.get("read", False),
        write=terms.get("write", False),
        ttl_s=math.ceil(seconds("ttl", terms.get("ttl", 0.0))),
    )
    response: tickets_pb2.IssueTicketResponse = await unary("Tickets.Issue", request, timeout)
    return response.ticket
