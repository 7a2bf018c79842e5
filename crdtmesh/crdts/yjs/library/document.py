"""A whole Yjs document in pycrdt (yrs), which serves requests for an open document without scanning all updates.

The library receives only updates that `YDocument` has validated, and only after all their dependencies have arrived.
"""

from typing import Any, Final

from pycrdt import Doc

from crdtmesh.crdts.yjs.yjs_waiting import Waiting

_UNREAD_BYTES_MAX: Final = 8 * 1024
"""Updates that wait until somebody asks, some hundreds of keystrokes: a library takes many at once for little more."""


class Document:
    """A document that is kept up to date by updates, in any order and any number of times.

    Args:
        keeps_deleted: deleted text stays in it.
    """

    __slots__ = ("_doc", "_unread", "_unread_bytes", "_waiting")

    def __init__(self, *, keeps_deleted: bool = False) -> None:
        # The node may collect garbage in any of its threads.
        self._doc: Doc[Any] = Doc(allow_multithreading=True, skip_gc=keeps_deleted)
        self._waiting = Waiting()
        self._unread: list[bytes] = []
        self._unread_bytes = 0

    def apply(self, update: bytes) -> bytes | None:
        """Takes an update in; the part of it that is new here, as an update, or None for nothing."""
        ready = self._waiting.take(update)
        if ready is not None:
            self._unread.append(ready)
            self._unread_bytes += len(ready)
            if self._unread_bytes > _UNREAD_BYTES_MAX:
                self._read()
        return ready

    def has(self, update: bytes) -> bool:
        """Whether an update brings nothing.

        Raises:
            CodecError: it is no update.
        """
        return self._waiting.has(update)

    def _read(self) -> None:
        """Has the library take in the unread updates."""
        unread, self._unread, self._unread_bytes = self._unread, [], 0
        if unread:
            with self._doc.transaction():
                for update in unread:
                    self._doc.apply_update(update)

    def state_vector(self) -> bytes:
        """How far each client's items are known here."""
        self._read()
        return self._doc.get_state()

    def missing(self, state_vector: bytes) -> bytes:
        """The changes that a document of another state vector lacks, as an update.

        Args:
            state_vector: well-formed; the library trusts its counts.
        """
        self._read()
        return self._doc.get_update(state_vector)
