"""`ctx.state` of a Yjs document."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError, InvalidOperation, shorten
from crdtmesh.crdts.yjs.yjs_merging import EMPTY, clocks, gathered, merged
from crdtmesh.crdts.yjs.yjs_updates import pack, parse
from crdtmesh.sdk.live.base import LiveState

if TYPE_CHECKING:
    from pycrdt import Array, Doc, Map, Text, XmlFragment

_PARTS_MAX: Final = 64
"""Updates of own turns that are kept one by one; then they become one document."""


class YDocument(LiveState):
    """A whole Yjs document, which people edit too: `ctx.state.text("body").insert(0, "Dear ")`.

    `text`, `map`, `array` and `xml` give the shared types of the library pycrdt, with its methods; indices in a
    text are bytes of UTF-8 there. The library comes with the extra `text`.
    """

    __slots__ = ("_doc", "_is_applying", "_parts")

    type_name: ClassVar[str] = "YDocument"

    def __init__(self, update: bytes = EMPTY) -> None:
        """A document that an update makes, as a test of a handler would want it."""
        super().__init__()
        self._parts = [_checked(update)]
        self._doc: Doc[Any] | None = None
        self._is_applying = False

    @property
    def value(self) -> bytes:
        """The whole document as one update of Yjs, version 1, with this turn's changes so far."""
        return pack(merged(map(parse, self._all_parts())))

    @property
    def doc(self) -> Doc[Any]:
        """The library's document; a change to it is a change to the state."""
        if self._doc is None:
            self._doc = _library()(allow_multithreading=True)
            self._doc.observe(self._changed)
            self._apply(*self._all_parts())
        return self._doc

    def text(self, name: str) -> Text:
        """The text of a name, which need not be there yet."""
        from pycrdt import Text

        found: Text = self.doc.get(name, type=Text)
        return found

    def map(self, name: str) -> Map[Any]:
        """The map of a name."""
        from pycrdt import Map

        found: Map[Any] = self.doc.get(name, type=Map)
        return found

    def array(self, name: str) -> Array[Any]:
        """The array of a name."""
        from pycrdt import Array

        found: Array[Any] = self.doc.get(name, type=Array)
        return found

    def xml(self, name: str) -> XmlFragment:
        """The XML fragment of a name, in which editors of rich text keep their paragraphs."""
        from pycrdt import XmlFragment

        found: XmlFragment = self.doc.get(name, type=XmlFragment)
        return found

    def merge(self, update: bytes) -> None:
        """Takes in an update that an editor or another library made.

        Raises:
            InvalidOperation: it is none; nothing was changed.
        """
        data = _checked(update)
        self._record("merge", data)
        if self._doc is not None:
            self._apply(data)

    def clear(self) -> None:
        """Takes the whole document away, as far as it is known here."""
        if self._operations or self._parts != [EMPTY]:
            self._record("clear")
            self._doc = None

    @property
    def pending(self) -> list[Operation]:
        """The operations of the turn: all its edits are one update."""
        operations = self._operations
        first = len(operations)
        while first and operations[first - 1].name == "merge":
            first -= 1
        if first < len(operations) - 1:
            update = pack(gathered(parse(_update_of(operation)) for operation in operations[first:]))
            operations[first:] = [Operation("merge", (update,))]
        return operations

    def load_value(self, value: PlainValue) -> None:
        """Takes a whole document over."""
        if value is not None and not isinstance(value, bytes):
            raise ValueError(f"expected an update for a YDocument, got {shorten(value)}")
        self._parts = [value or EMPTY]
        if self._operations:
            self._doc = None
        self._operations = []
        if self._doc is not None:
            self._apply(self._parts[0])
            if not _is_whole(self._doc, self._parts[0]):
                self._doc = None

    def commit(self) -> None:
        """Makes this turn's changes the state."""
        self._parts = self._all_parts()
        self._operations = []
        if len(self._parts) > _PARTS_MAX:
            self._parts = [self.value]

    def roll_back(self) -> None:
        """Undoes this turn's changes. The next one writes under another client id, so that no number comes twice."""
        if self._operations:
            self._operations = []
            self._doc = None

    def _all_parts(self) -> list[bytes]:
        """The updates that make the document, with this turn's changes."""
        parts = list(self._parts)
        for operation in self._operations:
            if operation.name == "merge":
                parts.append(_update_of(operation))
            else:
                parts = [EMPTY]
        return parts

    def _apply(self, *updates: bytes) -> None:
        assert self._doc is not None
        self._is_applying = True
        try:
            for update in updates:
                self._doc.apply_update(update)
        finally:
            self._is_applying = False

    def _changed(self, event: Any) -> None:
        if not self._is_applying:
            self._record("merge", event.update)


def _library() -> type[Doc[Any]]:
    try:
        from pycrdt import Doc
    except ImportError as error:
        raise InvalidOperation(
            "documents are edited by the library pycrdt, which is not installed; pip install 'crdtmesh[text]'"
        ) from error
    return Doc


def _checked(update: bytes) -> bytes:
    if not isinstance(update, bytes | bytearray | memoryview):
        raise InvalidOperation(f"expected the bytes of an update of Yjs, got {shorten(update)}")
    data = bytes(update)
    try:
        parse(data)
    except CodecError as error:
        raise InvalidOperation(str(error)) from error
    return data


def _update_of(operation: Operation) -> bytes:
    [update] = operation.arguments
    assert isinstance(update, bytes)
    return update


def _is_whole(doc: Doc[Any], update: bytes) -> bool:
    """Whether a document has no more than an update: it has if others cleared it meanwhile."""
    from pycrdt import get_state

    return clocks(doc.get_state()) == clocks(get_state(update))
