"""What `test_api` shares with other tests."""

from __future__ import annotations

from typing import Any

from crdtmesh.ui.api import MeshApi
from crdtmesh.ui.feed import Feed, Source
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.payloads import JSON_TYPE_URL


async def answer_damaged(*_: Any, **__: Any) -> Any:
    """Returns a successful response whose payload is invalid JSON."""
    response = protocol_pb2.InvocationResponse()
    response.value.type_url, response.value.value = JSON_TYPE_URL, b"{"
    return response


def watch(system: str, *, token: str = "") -> Any:
    raise AssertionError(f"nobody follows {system} from {token!r}")


def api() -> MeshApi:
    sources = {"a": Source(answer_damaged, watch)}
    return MeshApi(sources, Feed(sources))
