"""A whole Yjs document in pycrdt (yrs), which serves requests for an open document without scanning all updates.

The library receives only updates that `YDocument` has validated, and only after all their dependencies have arrived.
"""

from typing import Any, Final

from pycrdt import Doc

from crdtmesh.crdts.yjs.yjs_surrogates import SurrogatePairs
from crdtmesh.crdts.yjs.yjs_waiting import Waiting

_UNREAD_BYTES_MAX: Final = 8 * 1024
"""Updates are buffered until the next read or until they reach this size, a few hundred keystrokes.

The library applies a batch almost as fast as a single update.
"""


class Document:
    """A Yjs document that accepts updates in any order and any number of times.

    Args:
        keeps_deleted: whether the document retains deleted content.
    """

    __slots__ = ("_doc", "_keeps_deleted", "_pairs", "_unread", "_unread_bytes", "_waiting")

    def __init__(self, *, keeps_deleted: bool = False) -> None:
        self._keeps_deleted = keeps_deleted
        self._doc = self._empty()
        self._pairs = SurrogatePairs()
        self._waiting = Waiting()
        self._unread: list[bytes] = []
        self._unread_bytes = 0

    def _empty(self) -> Doc[Any]:
        # Python's garbage collector may free the document in any thread.
        return Doc(allow_multithreading=True, skip_gc=self._keeps_deleted)

    def apply(self, update: bytes) -> bytes | None:
        """Applies an update. Returns the newly applied changes as an update, or None if there are none."""
        ready = self._waiting.take(update)
        if ready is not None:
            self._unread.append(ready)
            self._unread_bytes += len(ready)
            if self._unread_bytes > _UNREAD_BYTES_MAX:
                self._read()
        return ready

    def has(self, update: bytes) -> bool:
        """Returns whether the document already contains everything in an update.

        Raises:
            CodecError: the update is malformed.
        """
        return self._waiting.has(update)

    def _read(self) -> None:
        """Applies the buffered updates to the library's document."""
        unread, self._unread, self._unread_bytes = self._unread, [], 0
        if self._pairs.record(unread):
            unread.insert(0, self._doc.get_update())
            self._doc = self._empty()
        if unread:
            with self._doc.transaction():
                for update in unread:
                    self._doc.apply_update(self._pairs.split(update))

    def state_vector(self) -> bytes:
        """Returns the Yjs state vector: the next expected clock of each client."""
        self._read()
        return self._doc.get_state()

    def missing(self, state_vector: bytes) -> bytes:
        """The changes that a document of another state vector lacks, as an update.

        Args:
            state_vector: must already be validated, because the library trusts its counts.
        """
        self._read()
        return self._doc.get_update(state_vector)
