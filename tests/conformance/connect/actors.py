"""Connect's conformance service as an actor. Each request specifies the response, which echoes what was received."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any, NoReturn

from google.protobuf.any_pb2 import Any as AnyMessage

from crdtmesh.edge.contracts.web_protocols import timeout_ms
from crdtmesh.sdk import Context, StatusError, System, action
from crdtmesh.sdk.actors.context.status_error import STATUS_NUMBERS
from tests.conformance.messages import load

system = System("conformance")
messages = load(Path(os.environ["CONFORMANCE_PROTOS"]))
Payload = messages["ConformancePayload"]
CODES: dict[int, Any] = {number: name for name, number in STATUS_NUMBERS.items()}


@system.actor("ConformanceService")
class ConformanceService:
    @action
    async def Unary(self, ctx: Context, request: Any) -> Any:  # noqa: N802 - the service's names
        return await _answer(ctx, [request], "UnaryResponse")

    @action
    async def IdempotentUnary(self, ctx: Context, request: Any) -> Any:  # noqa: N802
        return await _answer(ctx, [request], "IdempotentUnaryResponse")

    @action
    async def ClientStream(self, ctx: Context, requests: AsyncIterator[Any]) -> Any:  # noqa: N802
        return await _answer(ctx, [request async for request in requests], "ClientStreamResponse")

    @action
    async def ServerStream(self, ctx: Context, request: Any) -> AsyncIterator[Any]:  # noqa: N802
        wanted = request.response_definition
        _say(ctx, wanted)
        seen = _seen(ctx, [request])
        for data in wanted.response_data:
            await asyncio.sleep(wanted.response_delay_ms / 1_000)
            yield messages["ServerStreamResponse"](payload=Payload(data=data, request_info=seen))
            seen = None
        if wanted.HasField("error"):
            _fail(wanted.error, seen)

    @action
    async def BidiStream(self, ctx: Context, requests: AsyncIterator[Any]) -> AsyncIterator[Any]:  # noqa: N802
        """Answers each request in full duplex, and all of them at the end otherwise."""
        wanted: Any = None
        came: list[Any] = []
        answered = 0
        async for request in requests:
            if wanted is None:
                wanted, is_full_duplex = request.response_definition, request.full_duplex
                _say(ctx, wanted)
            came.append(request)
            if not is_full_duplex:
                continue
            if answered == len(wanted.response_data):
                break
            await asyncio.sleep(wanted.response_delay_ms / 1_000)
            yield _bidi(ctx, wanted.response_data[answered], came, is_first=answered == 0)
            answered += 1
            came = []
        if wanted is None:
            return
        for data in wanted.response_data[answered:]:
            await asyncio.sleep(wanted.response_delay_ms / 1_000)
            yield _bidi(ctx, data, came, is_first=answered == 0)
            answered += 1
            came = []
        if wanted.HasField("error"):
            _fail(wanted.error, None if answered else _seen(ctx, came))


def _bidi(ctx: Context, data: bytes, came: Sequence[Any], *, is_first: bool) -> Any:
    seen = _seen(ctx, came) if is_first else Payload.RequestInfo(requests=map(_packed, came))
    return messages["BidiStreamResponse"](payload=Payload(data=data, request_info=seen))


async def _answer(ctx: Context, requests: Sequence[Any], kind: str) -> Any:
    wanted = requests[0].response_definition
    _say(ctx, wanted)
    await asyncio.sleep(wanted.response_delay_ms / 1_000)
    if wanted.WhichOneof("response") == "error":
        _fail(wanted.error, _seen(ctx, requests))
    return messages[kind](payload=Payload(data=wanted.response_data, request_info=_seen(ctx, requests)))


def _say(ctx: Context, wanted: Any) -> None:
    for field in wanted.response_headers:
        ctx.set_header(field.name, ", ".join(field.value))
    for field in wanted.response_trailers:
        ctx.set_trailer(field.name, ", ".join(field.value))


def _fail(error: Any, seen: Any) -> NoReturn:
    raise StatusError(CODES[error.code], error.message, details=[*error.details, *([seen] if seen else [])])


def _seen(ctx: Context, requests: Sequence[Any]) -> Any:
    headers = [{"name": name, "value": [value]} for name, value in ctx.headers.items()]
    left_ms = timeout_ms(ctx.headers.get("connect-timeout-ms", ""), ctx.headers.get("grpc-timeout", ""))
    return Payload.RequestInfo(request_headers=headers, requests=map(_packed, requests), timeout_ms=left_ms or None)


def _packed(message: Any) -> AnyMessage:
    packed = AnyMessage()
    packed.Pack(message)
    return packed
