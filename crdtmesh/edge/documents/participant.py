"""A participant is one Yjs client (provider) at one document, whether it uses y-websocket or Hocuspocus."""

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
"""Close code: the Yjs client connects again, and sends the changes that were not saved."""
UNAUTHORIZED = 4401
FORBIDDEN = 4403
TOO_LATE = 4408

_NUMBERS = count(1)


@dataclass(frozen=True, slots=True, eq=False)
class Participant:
    """One Yjs client (provider) that has one document open.

    Attributes:
        connection: the provider's connection, which it may share with other providers.
        key: the prefix of each Hocuspocus message; None for y-websocket.
        may_write: whether the provider's changes are accepted.
        principal: the identity with which the provider was admitted.
        number: identifies the participant within this process.
    """

    connection: Connection
    key: str | None
    may_write: bool
    principal: Principal = field(default_factory=current)
    number: int = field(default_factory=lambda: next(_NUMBERS))

    def send(self, *contents: bytes) -> None:
        """Sends messages about the document in one write, so that a slow reader gets all of them or none."""
        key = b"" if self.key is None else pack_text(self.key)
        self.connection.write(b"".join(frame_of(key + each) for each in contents))

    def saved(self, update: bytes) -> None:
        """Reports that a change from this provider is stored durably.

        Hocuspocus has a message for this. A y-websocket provider gets its own change back as the confirmation.
        """
        self.send(messages.change(update) if self.key is None else messages.saved(is_saved=True))

    def close(self, code: int, reason: str) -> None:
        """Ends the connection."""
        self.connection.close(code, reason)


def send_all(participants: Iterable[Participant], message: bytes) -> None:
    """Sends a message to several participants of a document. The y-websocket frame is built only once."""
    frame = frame_of(message)
    for participant in participants:
        if participant.key is None:
            participant.connection.write(frame)
        else:
            participant.send(message)
