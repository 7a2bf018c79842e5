"""Where the web UI's event stream resumes."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator
from typing import Any

from crdtmesh.sdk.client.watch import WatchEvent
from crdtmesh.sdk.errors import CallError, InvalidRequest
from crdtmesh.ui.feed import Feed, Source


async def silent(*_: Any, **__: Any) -> Any:
    raise CallError("it does not answer")


async def watch(system: str, *, token: str = "") -> AsyncGenerator[WatchEvent, None]:
    if token:
        raise InvalidRequest("not a token of this node")
    yield WatchEvent(kind="snapshot", token="1")


async def test_a_reader_whose_token_the_node_does_not_know_gets_a_snapshot() -> None:
    feed = Feed({"a": Source(silent, watch)})
    async with contextlib.aclosing(feed.messages(["home"], "a/home=damaged")) as messages:
        told = [await anext(messages) for _ in range(3)]

    assert any(b'"kind": "snapshot"' in message for message in told)
