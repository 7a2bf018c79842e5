"""An open document: what its writers receive, and when it is closed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest
from pycrdt import Doc, Text

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.open_document import BATCH_BYTES_MAX, GONE, OpenDocument
from crdtmesh.edge.documents.participant import FORBIDDEN, RESET, Participant
from crdtmesh.edge.documents.write_batcher import WriteBatcher
from crdtmesh.engine.ports import CallerSink
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.replication.watch.subscription import WatchBatch, WatchEvent, WatchKind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallerId, CallFailure, ReplyColumns
from tests.e2e.cli import eventually
from tests.unit.crdtmesh.edge.documents.frames_helpers import read

KEY = EntryKey("notes", "a", "YDocument")
FAILED = CallFailure(1, ErrorCode.STORAGE_FAILED, Outcome.UNKNOWN, "the disk is full")


class Connection:
    """A fake connection that records the messages to an editor."""

    def __init__(self) -> None:
        self.told: list[messages.Message | bytes] = []
        self.code = 0

    def write(self, frame: bytes) -> None:
        [(_, message)] = read(frame)
        self.told.append(message if message[:1] == b"\x02" else messages.read_all(message)[0])

    def close(self, code: int, _: str) -> None:
        self.code = code


class Mesh:
    """A fake engine that accepts updates and has one watch."""

    def __init__(self) -> None:
        self.failure: CallFailure | None = None
        self.fault = b""  # only an update with this content fails
        self.taken: list[list[PlainValue]] = []
        self.skipped: list[int] = []
        self.looks = 0
        self.watches = self.replica = self
        self.batches: asyncio.Queue[tuple[WatchBatch, str]] = asyncio.Queue()
        self.next = self.batches.get
        self.show(WatchEvent(WatchKind.ABSENT, KEY))

    def show(self, event: WatchEvent) -> None:
        self.batches.put_nowait((WatchBatch(1, None, (event,), completes=True, size_bytes=0), ""))

    def open_caller(self, sink: CallerSink) -> CallerId:
        self.sink = sink
        return CallerId(1)

    def woken(self) -> Mesh:
        return self

    def update(self, _: CallerId, call: int, update: Update) -> None:
        self.taken.append([each.arguments[0] for each in update.operations])
        columns = ReplyColumns()
        if self.failure is None or (self.fault and self.fault not in self.taken[-1]):
            columns.ids.append(call)
        else:
            columns.failures.append(self.failure._replace(id=call))
        self.sink.deliver_replies(columns)

    @property
    def version(self) -> int:
        """The entry's version."""
        return len(self.taken)

    def read(self, _: EntryKey) -> Mesh | None:
        """Returns the entry, as a replica would."""
        return self if self.taken else None

    def skip(self, version: int) -> None:
        self.skipped.append(version)

    def changed(self, _: EntryKey) -> None:
        self.looks += 1

    def wake(self) -> None:
        """Does nothing in this fake."""

    def open(self, *_: Any, **__: Any) -> Mesh:
        return self

    def done(self) -> None:
        """Does nothing. The document calls this when it has read a batch."""

    def close(self) -> None:
        """Does nothing. The document calls this when it closes its watch."""


async def opened(mesh: Mesh, idle: Callable[[OpenDocument], None] = lambda _: None) -> OpenDocument:
    engine = cast("Any", mesh)
    document = OpenDocument(
        KEY,
        Document,
        engine=engine,
        pending=cast("Any", None),
        batcher=WriteBatcher(engine),
        is_reached=bool,
        on_idle=idle,
    )
    await document.opened()
    return document


def joined(document: OpenDocument) -> tuple[Connection, Participant]:
    connection = Connection()
    participant = Participant(cast("Any", connection), None, may_write=True)
    document.join(participant)
    return connection, participant


async def until(is_so: Callable[[], object]) -> None:
    async def check() -> object:
        return is_so()

    assert await eventually(check)


def typed(text: str) -> bytes:
    return Doc({"body": Text(text)}).get_update()


async def test_accepted_change_is_broadcast_and_echoed_to_its_writer() -> None:
    mesh = Mesh()
    document = await opened(mesh)
    (ann, writer), (bob, _) = joined(document), joined(document)
    update = typed("a")
    document.write(writer, update)
    assert [] == ann.told == bob.told
    await until(lambda: ann.told)

    assert [[update]] == mesh.taken
    assert [messages.Update(update)] == ann.told == bob.told
    document.close()


async def test_unsaved_change_is_not_broadcast_and_its_writer_must_reconnect() -> None:
    mesh = Mesh()
    mesh.failure = FAILED
    document = await opened(mesh)
    (ann, writer), (bob, _) = joined(document), joined(document)
    document.write(writer, typed("a"))
    await until(lambda: ann.code)

    assert (RESET, 0) == (ann.code, bob.code)
    assert [] == ann.told == bob.told
    assert b"\x00\x00" == document._copy.missing(b"\x00")
    document.close()


async def test_watch_does_not_repeat_an_editors_change_unless_it_seemed_to_fail() -> None:
    mesh = Mesh()
    document = await opened(mesh)
    ann, writer = joined(document)
    document.write(writer, typed("a"))
    await until(lambda: len(ann.told) == 1)
    document.write(writer, typed("b"))
    await until(lambda: len(ann.told) == 2)
    assert ([2], 0) == (mesh.skipped, mesh.looks)  # the first update creates the entry, whose deletion must be reported

    mesh.failure = FAILED
    document.write(writer, typed("c"))
    await until(lambda: ann.code)
    assert ([2, 3], 1) == (mesh.skipped, mesh.looks)
    document.close()


async def test_changes_of_a_refused_batch_are_retried_individually() -> None:
    mesh = Mesh()
    document = await opened(mesh)
    (ann, writer), (bob, other) = joined(document), joined(document)
    updates = [typed(letter) for letter in "abc"]
    mesh.failure = FAILED._replace(code=ErrorCode.INVALID_OPERATION, message="YDocument.merge: a clash")
    mesh.fault = updates[0]
    for update in updates:
        document.write(writer if update is mesh.fault else other, update)
    await until(lambda: ann.code and len(ann.told) == 2)

    assert [updates, *([update] for update in updates)] == mesh.taken
    assert (FORBIDDEN, 0) == (ann.code, bob.code)
    assert [*map(messages.Update, updates[1:])] == ann.told == bob.told
    document.close()


async def test_refused_change_ends_its_writer_only() -> None:
    mesh = Mesh()
    mesh.failure = FAILED._replace(code=ErrorCode.INVALID_OPERATION, message="YDocument.merge: a clash")
    document = await opened(mesh)
    (ann, writer), (bob, _) = joined(document), joined(document)
    document.write(writer, typed("a"))
    await until(lambda: ann.code)

    assert (FORBIDDEN, 0) == (ann.code, bob.code)
    document.close()


async def test_read_only_editor_learns_whether_the_document_has_its_change() -> None:
    document = await opened(Mesh())
    _, writer = joined(document)
    told: list[bytes] = []
    reader = Participant(
        cast("Any", SimpleNamespace(write=lambda frame: told.append(read(frame)[0][1]))), "k", may_write=False
    )
    document.join(reader)
    document.greet(reader)
    assert [b"\x01k" + messages.ask(b"\x00")] == told

    doc: Doc[Any] = Doc({"body": Text("ab")})
    before = doc.get_update()
    document.write(writer, before)
    await until(lambda: len(told) == 2)
    del doc["body"][:1]
    for update in (b"\x00\x00", before, doc.get_update(), typed("mine")):
        document.drop(reader, update)

    assert [b"\x01k" + messages.saved(is_saved=has) for has in (True, True, False, False)] == told[2:]
    document.close()


@pytest.mark.slow
async def test_large_change_is_written_in_parts_and_broadcast_once() -> None:
    mesh = Mesh()
    document = await opened(mesh)
    ann, writer = joined(document)
    doc: Doc[Any] = Doc({"body": Text()})
    for _ in range(3):
        doc["body"].insert(0, "x" * BATCH_BYTES_MAX)
    document.write(writer, doc.get_update())
    await until(lambda: ann.told)

    assert 3 <= len(mesh.taken)
    assert [messages.Update(doc.get_update())] == ann.told
    document.close()


async def test_document_is_closed_when_the_last_editor_has_left_and_all_is_saved() -> None:
    mesh = Mesh()
    idle: list[OpenDocument] = []
    document = await opened(mesh, idle.append)
    _, writer = joined(document)
    document.write(writer, typed("a"))
    document.leave(writer)
    assert [] == idle
    await until(lambda: idle)

    assert 1 == len(mesh.taken)
    document.close()


async def test_editors_of_a_deleted_document_are_told_to_stay_away() -> None:
    mesh = Mesh()
    document = await opened(mesh)
    ann, _ = joined(document)
    mesh.show(WatchEvent(WatchKind.DELETED, KEY))
    await until(lambda: ann.code)

    assert GONE == ann.code
    document.close()


async def test_echoed_update_is_not_a_change() -> None:
    mesh = Mesh()
    document = await opened(mesh)
    (_, writer), (bob, echoing) = joined(document), joined(document)
    update = typed("a")
    document.write(writer, update)
    await until(lambda: bob.told)
    document.write(echoing, update)
    assert [messages.Update(update)] == bob.told
    await until(lambda: len(bob.told) == 2)  # once everything that it could have received is on disk

    assert [[update], []] == mesh.taken
    assert 2 * [messages.Update(update)] == bob.told
    document.close()
