"""Editors whose document contains content that lost a conflict are disconnected, because Yjs would keep it forever."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

from crdtmesh.crdts import Y_DOCUMENT, Operation, ReplicaTable, State
from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.edge.documents.open_document import OpenDocument
from crdtmesh.edge.documents.participant import FORBIDDEN, Participant
from crdtmesh.edge.documents.write_batcher import WriteBatcher
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch.differences import ShownDocument, difference
from crdtmesh.replication.watch.subscription import WatchBatch, WatchEvent, WatchKind

KEY = EntryKey("shop", "letter", "YDocument")


def typed(word: bytes) -> Operation:
    """Returns the update in which client 7 types its first two letters."""
    return Operation("merge", (b"\x01\x01\x07\x00\x04\x01\x01t\x02" + word + b"\x00",))


class Watched:
    """The watch of the document, and one editor's connection."""

    def __init__(self) -> None:
        self.batches: asyncio.Queue[tuple[WatchBatch, str]] = asyncio.Queue()
        self.next = self.batches.get
        self.closed: list[int] = []
        self.is_closed = asyncio.Event()

    def show(self, event: WatchEvent) -> None:
        self.batches.put_nowait((WatchBatch(1, None, (event,), completes=True, size_bytes=0), ""))

    def open(self, *_: Any, **__: Any) -> Watched:
        return self

    def write(self, frame: bytes) -> None:
        pass

    def close(self, code: int = 0, reason: str = "") -> None:
        self.closed.append(code)
        self.is_closed.set()

    def done(self) -> None:
        pass


async def test_editors_are_disconnected_when_another_content_of_a_client_id_wins() -> None:
    table = ReplicaTable()
    smaller, here = (State(Y_DOCUMENT, table, replica_id=name * 16) for name in (b"a", b"b"))
    smaller.apply(typed(b"no"))
    here.apply(typed(b"hi"))
    before = ShownDocument(1, here._store)
    watched = Watched()
    engine = cast("Any", SimpleNamespace(watches=watched, open_caller=lambda _: 1))
    document = OpenDocument(
        KEY,
        Document,
        engine=engine,
        pending=cast("Any", None),
        batcher=WriteBatcher(engine),
        is_reached=bool,
        on_idle=lambda _: None,
    )
    document.join(Participant(cast("Any", watched), None, may_write=True))
    watched.show(WatchEvent(WatchKind.PRESENT, KEY, new=here.value))
    await document.opened()
    assert [] == watched.closed

    here.join(smaller)
    after = ShownDocument(2, here._store)
    changed = difference(KEY.type_name, before, after)
    watched.show(WatchEvent(WatchKind.CHANGED, KEY, new=after.news(before), had=True, difference=changed))
    async with asyncio.timeout(30):
        await watched.is_closed.wait()
    assert [FORBIDDEN] == watched.closed
    assert here.value == document._copy.missing(b"\x00")
    document.close()
