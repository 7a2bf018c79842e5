"""Serves users' `.proto` services by gRPC: unary and streaming methods, headers, trailers and statuses."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from typing import Any, Final, NoReturn, Protocol

import grpc
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.contract_call import CALL_STATUS, Answer, ContractCall, HeadersTooLarge, bytes_of
from crdtmesh.edge.contracts.streaming_methods import each_of
from crdtmesh.edge.grpc_api.calls.context import CallerContext, timeout_ms_of
from crdtmesh.edge.grpc_api.calls.errors import abort, shorten_status, trailers
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.columns import MalformedBatch
from crdtmesh.wire.response_fields import BINARY_SUFFIX

# The trailer with a serialized `google.rpc.Status`, for clients that read details. It repeats the message.
_DETAILS: Final = "grpc-status-details-bin"
_MESSAGE_SIZE_BYTES_MAX: Final = 768


class Served(Protocol):
    """The part of `services.Contracts` that a protocol needs to serve its methods."""

    async def call(self, method: MethodDescriptor, message: Message, call: ContractCall, timeout_ms: int = 0) -> Answer:
        """Calls a unary method and returns its answer."""

    def answers(
        self, method: MethodDescriptor, requests: AsyncIterator[Message], call: ContractCall, timeout_ms: Any
    ) -> AsyncGenerator[Answer]:
        """Yields the answers of a streaming call. There is at most one unless the method is server-streaming."""

    def output(self, method: MethodDescriptor, answer: Answer) -> bytes | CallFailure:
        """Serializes an answer as the method's output type, or returns the failure."""


def handler(served: Served, method: MethodDescriptor) -> Any:
    """The gRPC handler of a method."""
    parse = GetMessageClass(method.input_type).FromString
    if method.client_streaming and method.server_streaming:
        return grpc.stream_stream_rpc_method_handler(functools.partial(_stream, served, method), parse, None)
    if method.client_streaming:
        return grpc.stream_unary_rpc_method_handler(functools.partial(_gather, served, method), parse, None)
    if method.server_streaming:
        return grpc.unary_stream_rpc_method_handler(functools.partial(_stream, served, method), parse, None)
    return grpc.unary_unary_rpc_method_handler(functools.partial(_serve, served, method), parse, None)


async def _serve(served: Served, method: MethodDescriptor, message: Message, context: CallerContext) -> bytes:
    call = await _called(context)
    answer = await served.call(method, message, call, timeout_ms_of(context))
    return await _answer(served, method, answer, call, context)


async def _gather(
    served: Served, method: MethodDescriptor, messages: AsyncIterator[Message], context: CallerContext
) -> bytes:
    call = await _called(context)
    found = served.answers(method, _read(messages, context), call, lambda: timeout_ms_of(context))
    async with contextlib.aclosing(found):
        answer = await anext(found, None)
    if answer is None:
        await abort(context, ErrorCode.INVALID_REQUEST, "a message expected, the stream ended without one")
    return await _answer(served, method, answer, call, context)


async def _stream(served: Served, method: MethodDescriptor, given: Any, context: CallerContext) -> None:
    call = await _called(context)
    requests = _read(given, context) if method.client_streaming else each_of((given,))
    async with contextlib.aclosing(served.answers(method, requests, call, lambda: timeout_ms_of(context))) as found:
        async for answer in found:
            written = served.output(method, answer)
            if isinstance(written, CallFailure):
                await _refuse(written, call, context)
            await call.begin()
            await context.write(written)
    await call.begin()
    context.set_trailing_metadata(_metadata(call.trailers))


async def _called(context: CallerContext) -> ContractCall:
    """Returns the call with its request headers. Aborts if they are too large."""
    left_s = context.time_remaining()
    left_ms = None if left_s is None else max(0, int(left_s * 1_000))

    async def send(headers: Mapping[str, str]) -> None:
        await context.send_initial_metadata(_metadata(headers))

    try:
        return ContractCall(context.invocation_metadata() or (), left_ms, send)
    except HeadersTooLarge as error:
        await abort(context, ErrorCode.LIMIT_REACHED, str(error))


async def _answer(
    served: Served, method: MethodDescriptor, answer: Answer, call: ContractCall, context: CallerContext
) -> bytes:
    """Returns the serialized answer of a call with a single response. Aborts if the call failed."""
    written = served.output(method, answer)
    if isinstance(written, CallFailure):
        await _refuse(written, call, context)
    await call.begin()
    if call.trailers:
        context.set_trailing_metadata(_metadata(call.trailers))
    return written


async def _refuse(failure: CallFailure, call: ContractCall, context: CallerContext) -> NoReturn:
    """Ends the call with the status that the action gave, or that fits the failure."""
    await call.begin()
    fields = [*_metadata(call.trailers), *trailers(failure.code, failure.outcome, failure.refusal)]
    message = shorten_status(failure.message)
    if call.status is not None and call.status.details:
        message = shorten_status(failure.message, _MESSAGE_SIZE_BYTES_MAX)
        call.status.message = message
        fields.append((_DETAILS, call.status.SerializeToString()))
    await context.abort(call.code(CALL_STATUS[failure.code]), message, trailing_metadata=tuple(fields))
    raise AssertionError("abort returned")


def _metadata(fields: Mapping[str, str]) -> tuple[tuple[str, str | bytes], ...]:
    return tuple((name, bytes_of(value) if name.endswith(BINARY_SUFFIX) else value) for name, value in fields.items())


async def _read(messages: AsyncIterator[Message], context: CallerContext) -> AsyncGenerator[Message]:
    """Yields the messages of a stream. Aborts the call if one cannot be parsed."""
    try:
        async for message in messages:
            yield message
    except MalformedBatch as error:
        await abort(context, ErrorCode.INVALID_REQUEST, str(error), Outcome.UNKNOWN)
