"""The order of a paged list of durable work, and its page tokens.

Due times move and work ends between two pages, so an offset would skip rows. Pages are therefore ordered by section and
stored key, and a token names the last position of its page. It is valid at every node, and never expires.
"""

import base64
import enum
from typing import Final, NamedTuple

from crdtmesh.replication.outputs import EntryKey


class Section(enum.IntEnum):
    """The parts of a paged list."""

    REPORTED = 0
    """Timers and projections' events. They come first, so that peers need to send no rows for later pages."""
    SCHEDULES = 1
    CALLS = 2
    MESSAGES = 3
    DEAD = 4
    """They come last, so that work that fails between two pages is not missed."""


class Position(NamedTuple):
    """A row's place in a paged list."""

    section: Section
    key: EntryKey

    def token(self) -> str:
        """Returns the token of the page that begins after this position."""
        text = "\0".join((str(self.section.value), self.key.system, self.key.type_name, self.key.key, ""))
        return base64.urlsafe_b64encode(text.encode()).decode()


def reported_position(row_id: str) -> Position:
    """Returns the position of a row that has no stored key."""
    return Position(Section.REPORTED, EntryKey("", row_id, ""))


START: Final = reported_position("")


def parse_token(token: str) -> Position | None:
    """Returns the position in a page token: `START` if it is empty, and None if it is malformed."""
    if not token:
        return START
    try:
        section, system, type_name, key = base64.urlsafe_b64decode(token).decode().split("\0", 3)
        position = Position(Section(int(section)), EntryKey(system, key[:-1], type_name))
    except ValueError:
        return None
    return position if position.token() == token else None
