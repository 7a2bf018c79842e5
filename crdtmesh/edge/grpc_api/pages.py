"""The `Pages` service: issues, lists and revokes the sign-ins of browsers."""

import asyncio
from collections.abc import Sequence
from typing import Final, Protocol

from crdtmesh.common.networks import origin_in
from crdtmesh.edge.grpc_api.calls.context import Context, timeout_ms_of
from crdtmesh.edge.grpc_api.calls.failures import Failed, answering
from crdtmesh.edge.grpc_api.cluster import ClusterView, started
from crdtmesh.edge.pages.calls import PageCalls
from crdtmesh.edge.pages.sign_ins import SIGN_INS_MAX, Holder, SignIn, SignIns
from crdtmesh.runtime.definition import check_name
from crdtmesh.runtime.errors import ErrorCode, RegistrationRefused
from crdtmesh.runtime.standing.rules import Basis
from crdtmesh.wire.gen.crdtmesh.v1 import pages_pb2, pages_pb2_grpc

DAYS_DEFAULT: Final = 90
DAYS_MAX: Final = 3_650


class Pages(Protocol):
    """A node's part in serving pages."""

    sign_ins: SignIns
    calls: PageCalls

    def urls(self) -> list[str]:
        """Returns the URLs of the members that serve the page, this node's first."""

    async def revoke(self, sign_ins: Sequence[SignIn]) -> None:
        """Stores the revocation of these sign-ins."""


@answering
class PagesServicer(pages_pb2_grpc.PagesServicer):
    """Serves operators.

    Args:
        node: completes when the node has started. `pages` may be used from then on.
        system: the default actor system.
    """

    def __init__(self, node: asyncio.Future[ClusterView], pages: Pages, system: str) -> None:
        self._node = node
        self._pages = pages
        self._system = system

    async def Invite(  # noqa: N802 - the name is the protocol's
        self, request: pages_pb2.InvitePageRequest, context: Context
    ) -> pages_pb2.InvitePageResponse:
        """Returns a link."""
        holder = Holder(request.holder, request.system or self._system, request.template)
        try:
            check_name("holder", holder.name)
            url = request.url and origin_in(request.url)
        except (RegistrationRefused, ValueError) as error:
            raise Failed(ErrorCode.INVALID_REQUEST, str(error)) from None
        if request.days > DAYS_MAX:
            raise Failed(ErrorCode.INVALID_REQUEST, f"days: at most {DAYS_MAX} expected, got {request.days}")
        pages = await self._caught_up(context)
        if (refusal := await pages.calls.refusal(holder)) is not None:
            raise Failed(refusal.code, refusal.message)
        url = url or next(iter(pages.urls()), "")
        if not url:
            raise Failed(ErrorCode.INVALID_OPERATION, "no node serves a page; start one with --www FOLDER")
        if len(pages.sign_ins.in_force()) >= SIGN_INS_MAX:
            message = f"there are {SIGN_INS_MAX} sign-ins; end some by crdtmesh pages revoke"
            raise Failed(ErrorCode.LIMIT_REACHED, message)
        code, made = await pages.sign_ins.invite(holder, request.days or DAYS_DEFAULT)
        return pages_pb2.InvitePageResponse(link=f"{url}/#link={code}", sign_in=_message(made, is_used=False))

    async def List(  # noqa: N802
        self, request: pages_pb2.ListPagesRequest, context: Context
    ) -> pages_pb2.ListPagesResponse:
        """Returns the sign-ins, by holder and age."""
        await started(self._node, context)
        sign_ins = self._pages.sign_ins
        found = sorted(sign_ins.in_force(), key=lambda each: (each.holder, each.issued_s))
        return pages_pb2.ListPagesResponse(sign_ins=[_message(each, is_used=sign_ins.is_used(each)) for each in found])

    async def Revoke(  # noqa: N802
        self, request: pages_pb2.RevokePageRequest, context: Context
    ) -> pages_pb2.RevokePageResponse:
        """Revokes a holder's sign-ins."""
        pages = await self._caught_up(context)
        own = pages.sign_ins.revocable(request.holder)
        await pages.sign_ins.revoke(request.holder)
        await pages.revoke(own)
        return pages_pb2.RevokePageResponse(count=len(own))

    async def _caught_up(self, context: Context) -> Pages:
        """Waits for the grants, templates and URLs that a returning node has missed."""
        node = await started(self._node, context)
        await node.catch_up(Basis.DIRECTORY, timeout_ms_of(context))
        return self._pages


def _message(sign_in: SignIn, *, is_used: bool) -> pages_pb2.PageSignIn:
    name, system, template = sign_in.holder
    return pages_pb2.PageSignIn(
        holder=name,
        system=system,
        template=template,
        issued_s=sign_in.issued_s,
        expires_s=sign_in.expires_s,
        used=is_used,
    )
