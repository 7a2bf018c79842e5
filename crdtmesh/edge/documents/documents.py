"""The open documents of this node, with one shared copy of each, and the exchange of their presence."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.edge.documents.awareness import read_states
from crdtmesh.edge.documents.encoding import Malformed
from crdtmesh.edge.documents.open_document import DOCUMENT_TYPE, GOING_AWAY, OpenDocument
from crdtmesh.edge.documents.participant import Participant
from crdtmesh.edge.documents.presence_exchange import TOPIC, Name, PresenceUpdate, pack_news, read_news
from crdtmesh.edge.documents.write_batcher import WriteBatcher
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.watch_streams import WatchEnded
from crdtmesh.errors import MeshError
from crdtmesh.replication.levels import Level
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.errors import RuntimeRefusal
from crdtmesh.runtime.messages import CallerId, ChannelMessage

# Each open document takes one of the node's limited watches (change subscriptions), and other clients need watches too.
DOCUMENTS_MAX: Final = 512

# How often presence changes are sent. People perceive this delay as instant.
INTERVAL_S: Final = 0.05
SWEEP_INTERVAL_S: Final = 2.0


class NotOpened(MeshError):
    """A document cannot be opened on this node at the moment."""


class Documents:
    """All open documents of a node.

    Args:
        pending: makes the updates.
        level: how many nodes must have a change before it is reported as saved.
        keeps_deleted: whether editors also receive deleted text.
    """

    def __init__(
        self, node: str, engine: Engine, pending: PendingCalls, *, level: Level, keeps_deleted: bool = False
    ) -> None:
        self._node = node
        self._engine = engine
        self._pending = pending
        self._level = level
        self._keeps_deleted = keeps_deleted
        self._batcher = WriteBatcher(engine)
        self._open: dict[Name, OpenDocument] = {}
        self._untold: dict[Name, PresenceUpdate] = {}
        self._asks: dict[Name, None] = {}
        self._listening: CallerId | None = None
        self._telling: asyncio.TimerHandle | None = None
        self._sweeping: asyncio.TimerHandle | None = None

    async def join(self, name: Name, participant: Participant) -> OpenDocument:
        """Adds an editor to a document, and waits until the document is loaded.

        Raises:
            NotOpened: too many documents are open, or this one cannot be read.
        """
        self._listen()
        document = self._open.get(name)
        if document is None:
            if len(self._open) >= DOCUMENTS_MAX:
                raise NotOpened(f"{DOCUMENTS_MAX} documents are open at this node; ask another one")
            document = self._open[name] = self._opened(name)
            self._asks[name] = None
            self._tell_soon()
        document.join(participant)
        try:
            await document.opened()
        except (MeshError, WatchEnded) as error:
            document.leave(participant)
            raise NotOpened(str(error)) from None
        except BaseException:
            document.leave(participant)
            raise
        return document

    def leave(self, document: OpenDocument, participant: Participant) -> None:
        """Removes an editor from a document."""
        document.leave(participant)
        self._tell_soon()

    def take_presence(self, document: OpenDocument, participant: Participant, update: bytes) -> None:
        """Applies an editor's presence update (cursor, name and so on).

        Raises:
            Malformed: the update can't be read.
        """
        place = f"{document.key.system}/{document.key.key}"[:128]
        rejected = self._engine.client_rejected
        states = read_states(update, lambda reason: rejected("presence_left_out", f"{place}: {reason}"))
        if document.presence.take(participant.number, states, now_ns=self._now_ns()):
            document.presence.renew()
            self._asks[Name(document.key.system, document.key.key)] = None
        self._tell_soon()

    def close(self) -> None:
        """Closes all connections, because the node is shutting down."""
        for timer in (self._telling, self._sweeping):
            if timer is not None:
                timer.cancel()
        if self._listening is not None:
            self._engine.close_subscriber(self._listening)
        for document in [*self._open.values()]:
            for participant in [*document.participants.values()]:
                participant.close(GOING_AWAY, "the node is shutting down")
            document.close()

    # --- subscriber of the presence topic

    def deliver_message(self, message: ChannelMessage) -> None:
        """Applies another node's presence updates."""
        try:
            node, told = read_news(message)
        except Malformed as error:
            self._engine.client_rejected("presence_malformed", str(error))
            return
        if node == self._node:
            return
        for name, news in told.items():
            document = self._open.get(name)
            if document is not None:
                document.presence.take(node, news.states, now_ns=self._now_ns())
                if news.asks:
                    document.presence.tell_elsewhere()
                    document.presence.renew()
                self._tell_soon()

    def end(self) -> None:
        """Called when the subscription ends at shutdown. There is nothing to do."""

    # --- internals

    def _opened(self, name: Name) -> OpenDocument:
        return OpenDocument(
            EntryKey(name.system, name.key, DOCUMENT_TYPE),
            partial(Document, keeps_deleted=self._keeps_deleted),
            engine=self._engine,
            pending=self._pending,
            batcher=self._batcher,
            level=self._level,
            is_reached=self._engine.runtime.reports.reaches,
            on_idle=self._idle,
        )

    def _idle(self, document: OpenDocument) -> None:
        name = Name(document.key.system, document.key.key)
        if self._open.get(name) is document:
            del self._open[name]
            self._gather(name, document)
        document.close()

    def _listen(self) -> None:
        """Subscribes to other nodes' presence and starts the sweep timer, if that has not happened yet."""
        if self._listening is None:
            with contextlib.suppress(RuntimeRefusal):  # editing works without remote presence
                self._listening = self._engine.open_subscriber(self, TOPIC)
        if self._sweeping is None:
            self._sweep()

    def _now_ns(self) -> int:
        return int(asyncio.get_running_loop().time() * 1e9)

    def _tell_soon(self) -> None:
        if self._telling is None:
            self._telling = asyncio.get_running_loop().call_later(INTERVAL_S, self._tell)

    def _tell(self) -> None:
        """Sends the accumulated presence changes to local editors and to other nodes."""
        self._telling = None
        for name, document in self._open.items():
            self._gather(name, document)
            document.tell_presence()
        for name in self._asks:
            self._add(name, PresenceUpdate([], asks=True))
        self._asks.clear()
        news, self._untold = self._untold, {}
        for each in pack_news(self._node, news):
            self._engine.woken().publish(TOPIC, each)

    def _gather(self, name: Name, document: OpenDocument) -> None:
        states = document.presence.take_untold_elsewhere()
        if states:
            self._add(name, PresenceUpdate(states))

    def _add(self, name: Name, news: PresenceUpdate) -> None:
        known = self._untold.get(name, PresenceUpdate([]))
        self._untold[name] = PresenceUpdate([*known.states, *news.states], known.asks or news.asks)

    def _sweep(self) -> None:
        for document in self._open.values():
            document.presence.sweep(now_ns=self._now_ns())
        if self._open:
            self._tell_soon()
        self._sweeping = asyncio.get_running_loop().call_later(SWEEP_INTERVAL_S, self._sweep)
