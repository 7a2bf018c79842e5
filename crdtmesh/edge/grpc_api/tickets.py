"""The `Tickets` service: issues access tickets, with which an application grants rights to its web pages."""

from __future__ import annotations

from typing import Final, get_args

from crdtmesh.edge.access import METHODS, Access, current
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.calls.failures import Failed, answering
from crdtmesh.identity.tickets import TTL_S_MAX, Right, Ticket, sign_ticket
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.wire.gen.crdtmesh.v1 import tickets_pb2, tickets_pb2_grpc

TTL_S_DEFAULT: Final = 300

# For each right, the method that a caller must be allowed to use in order to grant that right.
_NEEDS: Final[dict[Right, str]] = {
    "call": "crdtmesh.v1.Actors/Invoke",
    "read": "crdtmesh.v1.State/Get",
    "write": "crdtmesh.v1.State/Update",
}


@answering
class TicketsServicer(tickets_pb2_grpc.TicketsServicer):
    """Signs tickets."""

    def __init__(self, access: Access) -> None:
        self._access = access

    async def Issue(  # noqa: N802 - the name is the protocol's
        self, request: tickets_pb2.IssueTicketRequest, context: Context
    ) -> tickets_pb2.IssueTicketResponse:
        """Issues one ticket."""
        caller = current()
        rights: frozenset[Right] = frozenset(right for right in get_args(Right) if getattr(request, right))
        for right in rights:
            if caller.role not in METHODS[_NEEDS[right]]:
                self._access.record_refusal("role", method="crdtmesh.v1.Tickets/Issue", caller=str(caller))
                words = f"{caller} may not {right}, so there is no ticket for that either"
                raise Failed(ErrorCode.FORBIDDEN, words)
        ttl_s = request.ttl_s or TTL_S_DEFAULT
        if ttl_s > TTL_S_MAX:
            words = f"ttl_s: at most {TTL_S_MAX} expected, got {ttl_s}; ask for another ticket by then"
            raise Failed(ErrorCode.INVALID_REQUEST, words)
        issuer_key = self._access.readmitted_key(caller.judged_as)
        expires_s = self._access.ticket_expiry_s(caller, ttl_s)
        ticket = Ticket(tuple(request.keys), rights, expires_s, caller.judged_as, issuer_key, caller.token)
        keys = self._access.ticket_keys()
        if not keys:
            raise Failed(ErrorCode.INVALID_OPERATION, "this node has no key to sign with; its log says why")
        return tickets_pb2.IssueTicketResponse(ticket=sign_ticket(ticket, keys[0]), expires_s=ticket.expires_s)
