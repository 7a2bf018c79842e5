"""The test service of gRPC's interoperability tests as an actor."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

from crdtmesh.sdk import Context, StatusError, System, action
from crdtmesh.sdk.actors.context.status_error import STATUS_NUMBERS
from tests.conformance.messages import load

PROTOS: Final = Path(__file__).parent
system = System("interop")
messages = load(PROTOS)
CODES: dict[int, Any] = {number: name for name, number in STATUS_NUMBERS.items()}


@system.actor("TestService")
class TestService:
    __test__ = False

    @action
    def EmptyCall(self, ctx: Context, request: Any) -> None:  # noqa: N802 - the service's names
        """Answers with nothing."""

    @action
    def UnaryCall(self, ctx: Context, request: Any) -> Any:  # noqa: N802
        _echo(ctx, request)
        return messages["SimpleResponse"](payload={"body": bytes(request.response_size)})

    @action
    async def StreamingOutputCall(self, ctx: Context, request: Any) -> AsyncIterator[Any]:  # noqa: N802
        _echo(ctx, request)
        for wanted in request.response_parameters:
            await asyncio.sleep(wanted.interval_us / 1_000_000)
            yield messages["StreamingOutputCallResponse"](payload={"body": bytes(wanted.size)})

    @action
    async def StreamingInputCall(self, ctx: Context, requests: AsyncIterator[Any]) -> Any:  # noqa: N802
        size = sum([len(request.payload.body) async for request in requests])
        return messages["StreamingInputCallResponse"](aggregated_payload_size=size)

    @action
    async def FullDuplexCall(self, ctx: Context, requests: AsyncIterator[Any]) -> AsyncIterator[Any]:  # noqa: N802
        async for request in requests:
            async for answer in self.StreamingOutputCall(ctx, request):
                yield answer


def _echo(ctx: Context, request: Any) -> None:
    """Applies the metadata and status that the headers and the request ask for."""
    if initial := ctx.headers.get("x-grpc-test-echo-initial"):
        ctx.set_header("x-grpc-test-echo-initial", initial)
    if trailing := ctx.headers.get("x-grpc-test-echo-trailing-bin"):
        ctx.set_trailer("x-grpc-test-echo-trailing-bin", trailing)
    if request.response_status.code:
        raise StatusError(CODES[request.response_status.code], request.response_status.message)
