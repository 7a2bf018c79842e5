"""An editor session: the documents that one connection opens, writes and leaves, by y-websocket or Hocuspocus."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

from crdtmesh.crdts.errors import CodecError
from crdtmesh.edge.access import NODE_REVOKED, Forbidden, NodeRevoked
from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.authorization import DocumentAuthorizer
from crdtmesh.edge.documents.connection import TRY_AGAIN, Connection, Wait
from crdtmesh.edge.documents.documents import Documents, NotOpened
from crdtmesh.edge.documents.encoding import Malformed
from crdtmesh.edge.documents.frames import PROTOCOL_ERROR
from crdtmesh.edge.documents.open_document import OpenDocument
from crdtmesh.edge.documents.participant import FORBIDDEN, RESET, TOO_LATE, UNAUTHORIZED, Participant
from crdtmesh.edge.documents.presence_exchange import Name
from crdtmesh.edge.documents.reconnect_throttle import ReconnectThrottle
from crdtmesh.edge.grpc_api.server.call_guard import MALFORMED, OnRejected

AUTH_TIMEOUT_S: Final = 15.0
"""How long a Hocuspocus provider may take to present its ticket."""

PARTING_S: Final = 5.0
"""How long a document stays open after a close message.

A second editor that shares the connection and the document responds within this time.
"""

# The limit of documents on one connection, as in Hocuspocus.
DOCUMENTS_EACH_MAX: Final = 100


class EditorSession:
    """The documents that one connection has open.

    Attributes:
        is_unauthenticated: the editor has not tried to open a document yet.
    """

    def __init__(
        self,
        documents: Documents,
        authorizer: DocumentAuthorizer,
        connection: Connection,
        refusals: ReconnectThrottle,
        on_rejected: OnRejected,
    ) -> None:
        self._documents = documents
        self._authorizer = authorizer
        self._connection = connection
        self._on_rejected = on_rejected
        # Open documents by their Hocuspocus key. The single document of y-websocket has the key None.
        self._open: dict[str | None, tuple[Participant, OpenDocument]] = {}
        # Keys of refused documents. Further sync requests for them do not start another authentication.
        self._refused: set[str] = set()
        # Keys of documents that an editor has closed, each with a timer that any further message for it cancels.
        self._parting: dict[str | None, asyncio.TimerHandle] = {}
        # Keys of documents for which a change arrived while they were not open.
        self._early: set[str] = set()
        # Each document's registration with `Access`, by its key. The documents may have different tickets.
        self._rights: dict[str | None, contextlib.ExitStack] = {}
        self._refusals = refusals
        self._is_admitted = self._was_refused = False
        self.is_unauthenticated = True

    def check_authenticated(self) -> None:
        """Closes the connection unless the editor was admitted to a document. Called after `AUTH_TIMEOUT_S`."""
        if not self._is_admitted:
            self._connection.close(TOO_LATE, "a document expected on this connection")

    def end(self) -> None:
        """Leaves all documents, because the connection has ended."""
        for key in [*self._rights, *self._open]:
            self._leave(key)

    def _leave(self, key: str | None) -> None:
        self._stay(key)
        if key in self._rights:
            self._rights.pop(key).close()
        if key in self._open:
            participant, document = self._open.pop(key)
            self._documents.leave(document, participant)

    def _part(self, key: str) -> None:
        """Handles a close message. The document stays open if another editor with the same key responds in time.

        If a page creates its editor twice, as React does, the first editor's close follows the second editor's token.
        """
        if key in self._open and key not in self._parting:
            participant, document = self._open[key]
            document.greet(participant)
            self._parting[key] = asyncio.get_running_loop().call_later(PARTING_S, self._leave, key)

    def _stay(self, key: str | None) -> None:
        timer = self._parting.pop(key, None)
        if timer is not None:
            timer.cancel()

    async def enter(self, key: str | None, name: Name, token: str = "") -> bool:
        """Opens a document, or sends the reason for refusing it. Returns True if it is open."""
        try:
            self.is_unauthenticated = False
            may_write = self._authorizer.admit(name, token)
            self._is_admitted = True
            participant = Participant(self._connection, key, may_write)
            rights = self._rights.setdefault(key, contextlib.ExitStack())
            rights.enter_context(self._authorizer.lasting(partial(self._revoke, participant), name))
            document = await self._documents.join(name, participant)
        except NodeRevoked as refused:
            self._refuse(key, TRY_AGAIN, str(refused))
        except Forbidden as refused:
            code = UNAUTHORIZED if refused.is_anonymous else TRY_AGAIN if refused.is_too_often else FORBIDDEN
            self._refuse(key, code, str(refused))
        except NotOpened as error:
            self._leave(key)
            self._refuse(key, TRY_AGAIN, str(error))
        else:
            self._open[key] = participant, document
            if key is not None:
                participant.send(messages.let_in(may_write=may_write))
            document.greet(participant)
            return True
        return False

    def _revoke(self, participant: Participant) -> None:
        if self._authorizer.is_node_revoked:
            self._connection.close(TRY_AGAIN, NODE_REVOKED)
        elif participant.principal.ticket is not None:
            # After a reset, Hocuspocus asks its page for a new ticket. y-websocket would present the old one again.
            code = UNAUTHORIZED if participant.key is None else RESET
            self._connection.close(code, "the ticket that opened this is no longer valid")
        else:
            self._connection.close(UNAUTHORIZED, "the token that opened this is no longer valid")

    def _refuse(self, key: str | None, code: int, reason: str) -> None:
        refusal = messages.denied(reason, is_keyed=key is not None)
        Participant(self._connection, key, may_write=False).send(refusal)
        if key is not None and len(self._refused) < DOCUMENTS_EACH_MAX:
            self._refused.add(key)
        if key is None or not (self._is_admitted or self._was_refused):
            self._was_refused = True
            asyncio.get_running_loop().call_later(self._refusals.add(), self._connection.close, code, reason)

    def take_plain(self, data: bytes) -> Wait | None:
        """Handles a y-websocket message."""
        wait = None
        try:
            for message in messages.read_all(data):
                wait = self._take(None, message) or wait
        except Malformed as error:
            self._reject(error)
        return wait

    def take_keyed(self, data: bytes) -> Wait | None:
        """Handles a Hocuspocus message."""
        try:
            found = messages.read_keyed(data)
            return None if found is None else self._take_one(*found)
        except Malformed as error:
            self._reject(error)
            return None

    def _take_one(self, key: str, message: messages.Message) -> Wait | None:
        if isinstance(message, messages.Token):
            self._leave(key)
            return self._begin(key, message)
        if isinstance(message, messages.Closed):
            self._part(key)
            return None
        self._stay(key)
        if isinstance(message, messages.SyncRequest) and not (key in self._open or key in self._refused):
            # Providers before version 3 send no auth message if they have no token, and begin with the sync request.
            return self._begin(key, messages.Token(""), message)
        return self._take(key, message)

    def _begin(self, key: str, token: messages.Token, question: messages.SyncRequest | None = None) -> Wait | None:
        """Returns a step that opens a Hocuspocus document, and answers the sync request if one came with it."""
        if len(self._open) >= DOCUMENTS_EACH_MAX:
            self._refuse(key, FORBIDDEN, f"{DOCUMENTS_EACH_MAX} documents are open on this connection")
            return None
        system, _, room = key.partition("\0")[0].partition("/")

        async def begin() -> None:
            if await self.enter(key, Name(system, room), token.text) and question is not None:
                wait = self._take(key, question)
                if wait is not None:
                    await wait()

        return begin

    def _take(self, key: str | None, message: messages.Message) -> Wait | None:
        if key not in self._open:
            if key is not None and isinstance(message, messages.Update):
                self._take_early(key)
            return None
        participant, document = self._open[key]
        if isinstance(message, messages.Update):
            try:
                if participant.may_write:
                    return document.write(participant, message.update)
                document.drop(participant, message.update)
            except CodecError as error:
                self._connection.close(FORBIDDEN, str(error))
        elif isinstance(message, messages.Presence):
            self._documents.take_presence(document, participant, message.update)
        elif isinstance(message, messages.SyncRequest):
            document.answer(participant, message.state_vector)
        elif isinstance(message, messages.PresenceRequest):
            document.show_presence(participant)
        return None

    def _take_early(self, key: str) -> None:
        """Handles a change for a document that is not open.

        If the provider is about to send its token, the sync that follows will resend the change. Otherwise it wrongly
        believes that the document is open, and is made to reconnect: its text would look saved, but be lost when the
        page closes.
        """
        if key not in self._refused and key not in self._early:
            self._early.add(key)
            wait_s = AUTH_TIMEOUT_S if len(self._early) < DOCUMENTS_EACH_MAX else 0.0
            asyncio.get_running_loop().call_later(wait_s, self._expect_open, key)

    def _expect_open(self, key: str) -> None:
        self._early.discard(key)
        if key not in self._open and key not in self._refused:
            self._connection.close(RESET, "the document is not open; begin with a token")

    def _reject(self, error: Malformed) -> None:
        self._on_rejected(MALFORMED, f"editor: {error}")
        self._connection.close(PROTOCOL_ERROR, str(error))
