"""Reads of long states: written beside the loop, from a copy.

The answer shows the state as it was when the turn of its call came.
"""

from collections.abc import Callable
from typing import Final

from crdtmesh.replication.aside import Aside
from crdtmesh.replication.state.entry import EntryView


class LongRead(Aside):
    """What an entry reads as.

    Args:
        view: the entry; a copy of it is taken.
        write: makes the answer of a value.
        tell: takes the answer; None if it could not be written.
    """

    __slots__ = ("_answer", "_copy", "_tell", "_write")

    def __init__(
        self, view: EntryView, write: Callable[[EntryView], bytes], tell: Callable[[bytes | None], None]
    ) -> None:
        self._copy: Final = view.copied()
        self._write: Final = write
        self._tell: Final = tell
        self._answer: bytes | None = None

    def work(self) -> None:
        """Writes the answer."""
        self._answer = self._write(self._copy)

    def use(self) -> None:
        """Answers."""
        self._tell(self._answer)

    def changes_state(self) -> bool:
        """No: a caller is told that the disk has failed, as after a short read."""
        return False
