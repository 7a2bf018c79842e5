"""The actors of the compatibility kit's Action model, written with the Python SDK.

A request lists steps (reply, forward or fail) and effects. Forwards and effects go to `ActionTwo`, which returns
nothing and records its calls. A failing step returns its status instead of raising, so that its effects are kept.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias, cast

from google.protobuf import descriptor_pool, symbol_database
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.sdk import Context, StatusError, System, action

PROTOS: Final = Path(__file__).parent

if TYPE_CHECKING:
    from google.protobuf.message import Message

    class _Message(Message):
        def __init__(self, **fields: Any) -> None: ...

    class Request(_Message):
        groups: Any

    class Response(_Message):
        message: str

    class OtherRequest(_Message):
        id: str
else:
    _pool = descriptor_pool.Default()
    for _file in read_protos(PROTOS).file:
        if not _file.name.startswith("google/protobuf/"):  # protobuf's own files are already loaded
            _pool.AddSerializedFile(_file.SerializeToString())
    # Register the classes as generated code does, so that the SDK can decode these messages.
    Request, Response, OtherRequest = (
        symbol_database.Default().RegisterMessage(
            GetMessageClass(_pool.FindMessageTypeByName(f"cloudstate.tck.model.action.{name}"))
        )
        for name in ("Request", "Response", "OtherRequest")
    )

Answer: TypeAlias = Response | StatusError | None

system = System("tck")


@system.actor("ActionTckModel")
class Model:
    @action
    def ProcessUnary(self, ctx: Context, request: Request) -> Answer:  # noqa: N802 - the kit's name
        """Merges all steps into one answer."""
        return _process(ctx, [step for group in request.groups for step in group.steps])

    @action
    async def ProcessStreamedIn(self, ctx: Context, requests: AsyncIterator[Request]) -> Answer:  # noqa: N802
        """Merges the steps of all requests, when the last one has come."""
        return _process(ctx, [step async for request in requests for group in request.groups for step in group.steps])

    @action
    def ProcessStreamedOut(self, ctx: Context, request: Request) -> Iterator[Answer]:  # noqa: N802
        """Answers for each group that has an answer."""
        for group in request.groups:
            answer = _process(ctx, group.steps)
            if answer is not None:
                yield answer

    @action
    def ProcessStreamed(self, ctx: Context, request: Request) -> Iterator[Answer]:  # noqa: N802
        yield from self.ProcessStreamedOut(ctx, request)


@system.actor("ActionTwo")
class Two:
    def __init__(self) -> None:
        self.served: list[str] = []

    @action
    def Call(self, ctx: Context, request: OtherRequest) -> Response:  # noqa: N802
        self.served.append(request.id)
        return Response()

    @action
    def served_since(self, ctx: Context) -> list[str]:
        """Returns the calls that it served since this action was last called."""
        served, self.served = self.served, []
        return served


def _process(ctx: Context, steps: Any) -> Answer:
    answer: Answer = None
    for step in steps:
        kind = step.WhichOneof("step")
        if kind == "reply":
            answer = Response(message=step.reply.message)
        elif kind == "forward":
            # The piped value becomes the other actor's argument, and that actor's result becomes the reply.
            answer = cast("Response", ctx.pipe("ActionTwo", "Call", OtherRequest(id=step.forward.id)))
        elif kind == "fail":
            answer = StatusError("unknown", step.fail.message)
        elif kind == "effect":
            ctx.effect("ActionTwo", "Call", OtherRequest(id=step.effect.id))
    return answer
