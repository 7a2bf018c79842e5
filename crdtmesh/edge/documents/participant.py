"""One provider at one document: how a document speaks to an editor, whichever protocol that one has."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import count

from crdtmesh.edge.access import Principal, current
from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.connection import Connection
from crdtmesh.edge.documents.encoding import pack_text
from crdtmesh.edge.documents.frames import frame_of

RESET = 4205
"""Close code: the provider connects again, and sends the changes that were not saved."""
UNAUTHORIZED = 4401
FORBIDDEN = 4403
TOO_LATE = 4408

_NUMBERS = count(1)


@dataclass(frozen=True, slots=True, eq=False)
class Participant:
    """One provider at one document.

    Attributes:
        connection: of this provider, and maybe of others.
        key: stands in front of each message, in the protocol of Hocuspocus; None in that of y-websocket.
        may_write: whether its changes count.
        principal: the identity with which the provider was let in.
        number: of this participant; no other one of this run has it.
    """

    connection: Connection
    key: str | None
    may_write: bool
    principal: Principal = field(default_factory=current)
    number: int = field(default_factory=lambda: next(_NUMBERS))

    def send(self, *contents: bytes) -> None:
        """Sends messages about the document, as one: a reader that is slow gets all of them or none."""
        key = b"" if self.key is None else pack_text(self.key)
        self.connection.write(b"".join(frame_of(key + each) for each in contents))

    def saved(self, update: bytes) -> None:
        """Tells that a change of this provider is where it can't be lost.

        Hocuspocus has a message for it. A provider of y-websocket takes a change for safe when it comes back.
        """
        self.send(messages.change(update) if self.key is None else messages.saved(is_saved=True))

    def close(self, code: int, reason: str) -> None:
        """Ends the connection."""
        self.connection.close(code, reason)


def send_all(participants: Iterable[Participant], message: bytes) -> None:
    """Sends a message about their document to some: for providers of y-websocket it is made once."""
    frame = frame_of(message)
    for participant in participants:
        if participant.key is None:
            participant.connection.write(frame)
        else:
            participant.send(message)
