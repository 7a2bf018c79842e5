"""Where the web UI's event stream resumes."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator
from typing import Any

from crdtmesh.sdk.client.watch import WatchEvent
from crdtmesh.sdk.errors import CallError, InvalidRequest, LimitReached
from crdtmesh.ui.feed import Feed, Source, Watched


async def silent(*_: Any, **__: Any) -> Any:
    raise CallError("it does not answer")


async def watch(system: str, key: str | None = None, *, token: str = "") -> AsyncGenerator[WatchEvent]:
    if token:
        raise InvalidRequest("not a token of this node")
    yield WatchEvent(kind="snapshot", token="1")


async def test_a_reader_whose_token_the_node_does_not_know_gets_a_snapshot() -> None:
    feed = Feed({"a": Source(silent, watch)})
    async with contextlib.aclosing(feed.messages(["home"], "a/home=damaged")) as messages:
        told = [await anext(messages) for _ in range(3)]

    assert any(b'"kind": "snapshot"' in message for message in told)


async def test_system_that_is_too_large_is_refused_while_one_of_its_keys_is_watched():
    async def watch_large(system, key=None, *, token=""):
        if key is None:
            raise LimitReached("too many entries")
        yield WatchEvent(kind="present", system=system, key=key, type_name="GCounter", value=3, token="1")

    feed = Feed({"a": Source(silent, watch_large)})
    async with contextlib.aclosing(feed.messages(["shop"], entry=Watched("shop", "milk"))) as messages:
        by_first_line = dict([(await anext(messages)).split(b"\n", 1) for _ in range(4)])

    assert b'"kind": "refused", "error": "too many entries"' in by_first_line[b"event: state"]
    assert b'"value": 3' in by_first_line[b"event: entry"]


async def test_id_of_a_message_is_the_cursor_of_its_event():
    async def watch_batch(system, key=None, *, token=""):
        yield WatchEvent(kind="changed", system=system, key="milk", type_name="GCounter", value=3, token="1~2~1")

    async with contextlib.aclosing(Feed({"a": Source(silent, watch_batch)}).messages(["shop"])) as messages:
        assert b"id: a%2Fshop=1~2~1\n" in b"".join([await anext(messages) for _ in range(3)])
