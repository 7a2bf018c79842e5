"""The node's side of a client's stream, as tests read and answer it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Stream


class Names:
    """The handles that a client has bound on its stream."""

    def __init__(self) -> None:
        self.actors: dict[int, tuple[str, str]] = {}
        self.actions: dict[int, str] = {}
        self.urls: dict[int, str] = {0: ""}

    def calls(self, batch: Any) -> list[tuple[int, str, str, str, Any]]:
        """(id, system, actor, action, argument) of each call in a batch."""
        for binding in batch.bindings:
            kind = binding.WhichOneof("target")
            if kind == "actor":
                self.actors[binding.handle] = (binding.actor.system, binding.actor.name)
            elif kind == "action":
                self.actions[binding.handle] = binding.action
            else:
                self.urls[binding.handle] = binding.type_url
        return [
            (number, *self.actors[actor], self.actions[action], payloads.decode(self.urls[url], payload))
            for number, actor, action, url, payload in zip(
                batch.id, batch.actor, batch.action, batch.type_url, batch.payload, strict=True
            )
        ]


async def reply(stream: Stream, *results: tuple[int, Any]) -> None:
    await stream.send(
        pb.ReplyBatch(
            bindings=[pb.Binding(handle=1, type_url=payloads.JSON_TYPE_URL)],
            id=[number for number, _ in results],
            type_url=[0 if result is None else 1 for _, result in results],
            payload=[payloads.encode(result)[1] for _, result in results],
        )
    )
