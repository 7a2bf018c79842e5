"""An open document: its in-memory copy, its participants, and the path of their changes to the disk.

Once a change is on this node's disk, it is sent to the other participants and then reported to its writer as saved
(`saving`). Changes from other nodes and clients arrive through a watch, as soon as they are on the disk of one node.
The copy therefore contains nothing that a restart could lose.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.crdts.yjs.yjs_merging import split
from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.awareness import pack_state, pack_states
from crdtmesh.edge.documents.connection import Wait
from crdtmesh.edge.documents.echo_filter import EchoFilter
from crdtmesh.edge.documents.encoding import pack_number
from crdtmesh.edge.documents.frames import TOO_BIG
from crdtmesh.edge.documents.participant import FORBIDDEN, RESET, Participant, send_all
from crdtmesh.edge.documents.presence import Presence
from crdtmesh.edge.documents.saving import Change, Saving
from crdtmesh.edge.documents.write_batcher import WriteBatcher
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.watch_streams import WatchEnded, WatchStream
from crdtmesh.errors import MeshError
from crdtmesh.observability import logs
from crdtmesh.replication.levels import LOCAL, Level
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.replication.watch.differences import DocumentDifference
from crdtmesh.replication.watch.subscription import Selection, WatchEvent, WatchKind
from crdtmesh.replication.watch.watches import WatchRefused
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure

_LOG: Final = logging.getLogger(__name__)

DOCUMENT_TYPE: Final = "YDocument"

GONE: Final = 4410
"""Close code for a deleted document. Providers of y-websocket do not reconnect after codes from 4400 to 4499."""

GOING_AWAY: Final = 1001

# The limit of the changes that wait for the disk. Above it, the node stops reading from their senders.
UNSAVED_BYTES_MAX: Final = 16 << 20
# Limits of a batch of changes. A batch becomes one replication event, which may have at most 8 MiB.
BATCH_MAX: Final = 256
BATCH_BYTES_MAX: Final = 1 << 20

PART_BYTES_MAX: Final = 512 * 1024
"""A large document is sent in parts, because a provider reconnects after 30 s without a complete message.

A part takes about 4 s at 1 Mbit/s, and 28 s at 150 kbit/s.
"""

_REFUSALS: Final = frozenset({ErrorCode.INVALID_OPERATION, ErrorCode.INVALID_REQUEST})


class OpenDocument:
    """A Yjs document that editors have open on this node.

    Args:
        make_copy: creates an empty copy.
        pending: makes the updates that wait for the write level.
        batcher: schedules the writes of all documents together.
        level: how many nodes must have a change before it is reported as saved.
        is_reached: returns whether another node is reachable.
        on_idle: called when the last participant has left and all changes are on disk, or when the document fails.
    """

    def __init__(
        self,
        key: EntryKey,
        make_copy: Callable[[], Document],
        *,
        engine: Engine,
        pending: PendingCalls,
        batcher: WriteBatcher,
        level: Level = LOCAL,
        is_reached: Callable[[str], bool],
        on_idle: Callable[[OpenDocument], None],
    ) -> None:
        self.key = key
        self.presence = Presence(is_reached)
        self.participants: dict[int, Participant] = {}
        self._make_copy = make_copy
        self._copy = make_copy()
        self._engine = engine
        self._batcher = batcher
        self._on_idle = on_idle
        self._told = EchoFilter()
        participants = self.participants  # not `self`, because a reference cycle would keep a closed document's copy
        self._saving = Saving(key, pending, level=level, is_here=lambda each: each.number in participants)
        self._unsaved: deque[Change] = deque()
        self._unsaved_bytes = 0
        # The batch that is being written, and how many of the next changes are written singly. A rejected batch is
        # retried singly to find the change that caused the rejection.
        self._writing: list[Change] = []
        self._alone = 0
        self._is_skipped = False
        self._may_be_lost = False
        # Cleared during a write. The task that forwards the entry's changes waits for it, because it could otherwise
        # send changes that are not on disk yet, and their writers would consider them saved.
        self._is_written = asyncio.Event()
        self._is_written.set()
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._watch: WatchStream | None = None
        self._is_read: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._following: asyncio.Task[None] | None = asyncio.create_task(self._follow())

    async def opened(self) -> None:
        """Waits until the copy has all changes that this node has.

        Raises:
            WatchEnded, WatchRefused, MeshError: the document can't be read.
        """
        await asyncio.shield(self._is_read)

    def join(self, participant: Participant) -> None:
        """Adds a participant."""
        self.participants[participant.number] = participant

    def leave(self, participant: Participant) -> None:
        """Removes a participant and its presence."""
        if self.participants.pop(participant.number, None) is not None:
            self.presence.leave(participant.number)
            self._rest()

    def close(self) -> None:
        """Stops waiting for other nodes to confirm changes, and ends the document's watch."""
        self._saving.close()
        if self._following is not None:
            self._following.cancel()
            self._following = None  # a cancelled task keeps its frames, which refer to this document

    # --- providers

    def greet(self, participant: Participant) -> None:
        """Asks an editor for the changes that this node lacks, and sends it the presence of the other editors.

        A read-only Hocuspocus provider is asked too, because it counts its changes as unsynced until it gets a
        response.
        """
        if participant.may_write or participant.key is not None:
            participant.send(messages.ask(self._copy.state_vector()))
        self.show_presence(participant)

    def show_presence(self, participant: Participant) -> None:
        """Sends an editor the presence of all other editors."""
        states = [state for state in self.presence.states() if self.presence.owner(state.client) != participant.number]
        if states:
            participant.send(messages.presence(pack_states(states)))

    def tell_presence(self) -> None:
        """Sends all editors the presence changes since the last call. O(participants · changed clients)."""
        for owner, state in self.presence.take_own():
            if owner in self.participants:
                self.participants[owner].send(messages.presence(pack_states([state])))
        changed = [(self.presence.owner(each.client), pack_state(each)) for each in self.presence.take_untold()]
        if not changed:
            return
        whole = messages.presence(pack_number(len(changed)) + b"".join(packed for _, packed in changed))
        owners = {owner for owner, _ in changed}
        for number, participant in self.participants.items():
            if number not in owners:
                participant.send(whole)
                continue
            others = [packed for owner, packed in changed if owner != number]
            if others:
                participant.send(messages.presence(pack_number(len(others)) + b"".join(others)))

    def answer(self, participant: Participant, state_vector: bytes) -> None:
        """Sends an editor the changes that it lacks. The response type comes last, because it marks it as synced."""
        *parts, last = self._copy.missing_in_parts(state_vector, PART_BYTES_MAX)
        for part in (*parts, last):
            self._told.add(part)
        participant.send(*map(messages.change, parts), messages.answer(last))

    def drop(self, participant: Participant, update: bytes) -> None:
        """Discards a read-only editor's update. A Hocuspocus provider is told whether the document already has it.

        Raises:
            CodecError: the bytes are not a valid update.
        """
        if participant.key is not None:
            participant.send(messages.saved(is_saved=self._copy.has(update)))

    def write(self, participant: Participant, update: bytes) -> Wait | None:
        """Queues a change for writing. Returns a step to await if too many changes are waiting for the disk.

        Raises:
            CodecError: the bytes are not a valid update.
        """
        # An update that the editor merely echoed back is not written again. It is queued empty, so that it is
        # acknowledged in order after a commit.
        *parts, last = [b""] if update in self._told else split(update, BATCH_BYTES_MAX)
        if not (self._unsaved or self._writing):
            self._batcher.wake(self._save)
        self._unsaved.extend(Change(participant, part, None) for part in parts)
        self._unsaved.append(Change(participant, last, update))
        self._unsaved_bytes += len(update)
        if self._unsaved_bytes <= UNSAVED_BYTES_MAX:
            return None
        self._has_room.clear()
        return self._has_room.wait

    # --- the mesh

    def _save(self) -> None:
        """Writes the next batch of changes. The following batch starts when this one is on disk."""
        batch = self._writing = self._next_batch()
        self._is_written.clear()
        entry = self._engine.replica.read(self.key)
        version = 0 if entry is None else entry.version + 1
        operations = [Operation("merge", (change.update,)) for change in batch if change.update]
        update = Update(self.key, operations, wants_value=False)
        self._batcher.update(update, self._written, by=batch[0].writer.principal)
        self._is_skipped = entry is not None and entry.version == version
        if self._is_skipped and self._watch is not None:  # `_answer` sends this change to the other editors
            self._watch.skip(version)

    def _next_batch(self) -> list[Change]:
        batch: list[Change] = []
        size = 0
        most = 1 if self._alone else BATCH_MAX
        while self._unsaved and len(batch) < most and (not batch or size < BATCH_BYTES_MAX):
            batch.append(self._unsaved.popleft())
            size += len(batch[-1].update)
        self._alone = max(0, self._alone - 1)
        return batch

    def _written(self, failure: CallFailure | None) -> None:
        """Handles the result of a write: the batch is on disk, or it failed."""
        batch, self._writing = self._writing, []
        self._is_written.set()
        if failure is not None and self._is_skipped:  # it was applied, and must appear if it still reaches the disk
            self._may_be_lost = True
            self._engine.watches.changed(self.key)
            self._engine.wake()
        if failure is not None and len(batch) > 1 and failure.code in _REFUSALS:
            self._unsaved.extendleft(reversed(batch))
            self._alone = len(batch)
        else:
            self._unsaved_bytes -= sum(len(change.whole) for change in batch if change.whole is not None)
            if self._unsaved_bytes <= UNSAVED_BYTES_MAX:
                self._has_room.set()
            self._answer(batch, failure)
        if self._unsaved:
            self._batcher.wake(self._save)
        else:
            self._rest()

    def _answer(self, batch: list[Change], failure: CallFailure | None) -> None:
        if failure is not None:
            for change in batch:
                _refuse(change.writer, failure)
            return
        try:
            for change in batch:
                if change.update:
                    self._show(change.update, writer=change.writer)
        except Exception as error:
            self._fail(error)
        else:
            self._saving.written(batch)

    def _show(self, update: bytes, writer: Participant | None = None) -> None:
        """Applies a stored change to the copy, and sends its new parts to all participants except the writer."""
        if not self._is_read.done():
            self._copy.load(update)  # editors that wait for the document will request all of it
            return
        made = self._copy.apply(update)
        if made is None:
            return
        self._told.add(made)
        send_all([each for each in self.participants.values() if each is not writer], messages.change(made))

    async def _follow(self) -> None:
        """Applies the changes of other nodes and clients, until the document is closed."""
        selection = Selection(system=self.key.system, key=self.key.key, type_name=DOCUMENT_TYPE)
        stream = None
        try:
            stream = self._watch = self._engine.watches.open(selection, interval_ns=0, token="", is_early=True)
            while True:
                batch, _ = await stream.next()
                await self._is_written.wait()
                if self._may_be_lost:
                    await self._engine.committed()
                    self._may_be_lost = False
                for event in batch.events:
                    self._changed(event)
                stream.done()
                if batch.completes and not self._is_read.done():
                    self._is_read.set_result(None)
        except Exception as error:
            self._fail(error)
        finally:
            if stream is not None:
                stream.close()

    def _fail(self, error: Exception) -> None:
        """Closes the document and disconnects all editors, so that they reconnect to a fresh copy."""
        is_known = isinstance(error, WatchEnded | WatchRefused)
        if not is_known:
            logs.event(_LOG, logging.ERROR, "document.failed", exc_info=error)
        if not self._is_read.done():
            self._is_read.set_exception(error if is_known else MeshError("the document can't be read"))
        is_leaving = isinstance(error, WatchEnded) and error.code == "draining"
        self._end(GOING_AWAY if is_leaving else RESET, str(error) if is_known else "the node failed; reconnect")
        self._on_idle(self)

    def _changed(self, event: WatchEvent) -> None:
        if event.kind is WatchKind.DELETED:
            self._end(GONE, "the document was deleted")
        elif isinstance(event.difference, DocumentDifference) and event.difference.is_rewritten:
            self._copy = self._make_copy()
            self._copy.load(event.difference.new.whole())
            self._end(
                FORBIDDEN,
                "two editors wrote under one client id, and this editor's text was replaced; reload the document",
            )
        elif isinstance(event.new, bytes):
            self._show(event.new)

    def _end(self, code: int, reason: str) -> None:
        for participant in [*self.participants.values()]:
            participant.close(code, reason)

    def _rest(self) -> None:
        if not (self.participants or self._unsaved or self._writing):
            self._on_idle(self)


def _refuse(participant: Participant, failure: CallFailure) -> None:
    """Disconnects an editor whose change was not saved. The close code requests a retry if one could succeed."""
    if failure.code not in _REFUSALS:
        participant.close(RESET, f"not saved: {failure.message}")
    elif failure.message.startswith(DOCUMENT_TYPE):
        participant.close(FORBIDDEN, failure.message)  # from the data type: an invalid update, or a client id clash
    else:
        participant.close(TOO_BIG, failure.message)
