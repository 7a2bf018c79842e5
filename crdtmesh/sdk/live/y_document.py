"""`ctx.state` of a Yjs document."""

from typing import Any, ClassVar, Final, Self

lazy from pycrdt import Array, Doc, Map, Text, XmlFragment, get_state

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError, shorten
from crdtmesh.crdts.yjs.yjs_merging import EMPTY, clocks, gathered, merged
from crdtmesh.crdts.yjs.yjs_portable import portable
from crdtmesh.crdts.yjs.yjs_surrogates import SurrogatePairs
from crdtmesh.crdts.yjs.yjs_updates import pack, parse
from crdtmesh.sdk.errors import invalid_operation
from crdtmesh.sdk.live.base import LiveState

_PARTS_MAX: Final = 64
"""The host keeps a document as a list of Yjs updates. Above this many, they are merged into one."""


class YDocument(LiveState):
    """A Yjs document, which editors can also connect to: `ctx.state.text("body").insert(0, "Dear ")`.

    `text`, `map`, `array` and `xml` return the shared types of the library pycrdt, which comes with the extra `text`.
    In pycrdt, indices into a text count UTF-8 bytes.
    """

    __slots__ = ("_doc", "_is_applying", "_pairs", "_parts")

    type_name: ClassVar[str] = "YDocument"

    def __init__(self, update: bytes = EMPTY) -> None:
        """Creates a document from a Yjs update, for tests of handlers."""
        super().__init__()
        self._parts = [_checked(update)]
        self._doc: Doc[Any] | None = None
        self._pairs = SurrogatePairs()
        self._is_applying = False

    @property
    def value(self) -> bytes:
        """The whole document as one update of Yjs, version 1, with this turn's changes so far."""
        return pack(merged(map(parse, self._all_parts())))

    @property
    def doc(self) -> Doc[Any]:
        """The pycrdt document. Changing it changes the state."""
        if self._doc is None:
            self._doc = _library()(allow_multithreading=True)
            self._doc.observe(self._changed)
            whole, *later = self._all_parts()
            self._pairs = SurrogatePairs()
            self._pairs.record([whole])
            self._pairs.record(later, may_be_early=True)
            for update in (whole, *later):
                self._apply(update)
        return self._doc

    def text(self, name: str) -> Text:
        """Returns the shared text with this name, creating it if necessary."""
        found: Text = self.doc.get(name, type=Text)
        return found

    def map(self, name: str) -> Map[Any]:
        """Returns the shared map with this name."""
        found: Map[Any] = self.doc.get(name, type=Map)
        return found

    def array(self, name: str) -> Array[Any]:
        """Returns the shared array with this name."""
        found: Array[Any] = self.doc.get(name, type=Array)
        return found

    def xml(self, name: str) -> XmlFragment:
        """Returns the XML fragment with this name. Rich-text editors store their paragraphs in such fragments."""
        found: XmlFragment = self.doc.get(name, type=XmlFragment)
        return found

    def merge(self, update: bytes) -> None:
        """Applies a Yjs update from an editor or another library.

        Get shared types such as `text` again afterwards, because an edit inside an emoji replaces the pycrdt document.

        Raises:
            InvalidOperation: the bytes are not a Yjs update; nothing was changed.
        """
        data = _checked(update)
        self._record("merge", data)
        self._check_pairs([data], is_merge=True)
        if self._doc is not None:
            self._apply(data)

    def clear(self) -> None:
        """Removes all content that this node has seen."""
        if self._operations or self._parts != [EMPTY]:
            self._record("clear")
            self._doc = None

    @property
    def pending(self) -> list[Operation]:
        """The operations of the turn. The Yjs updates after the last `clear` are combined into one."""
        operations = self._operations
        first = len(operations)
        while first and operations[first - 1].name == "merge":
            first -= 1
        if first < len(operations) - 1:
            update = pack(gathered(parse(_update_of(operation)) for operation in operations[first:]))
            operations[first:] = [Operation("merge", (update,))]
        return operations

    def load_value(self, value: PlainValue) -> None:
        """Loads a full document."""
        if value is not None and not isinstance(value, bytes):
            raise ValueError(f"expected an update for a YDocument, got {shorten(value)}")
        self._parts = [value or EMPTY]
        self._pairs.forget_early_edits()
        if self._operations:
            self._doc = None
        self._operations = []
        self._check_pairs(self._parts, is_merge=False)
        if self._doc is not None and not _is_whole(self._doc, self._apply(self._parts[0])):
            self._doc = None

    def commit(self) -> None:
        """Makes this turn's changes the state."""
        self._parts = self._all_parts()
        self._operations = []
        if len(self._parts) > _PARTS_MAX:
            self._parts = [self.value]
            self._pairs.forget_early_edits()

    def roll_back(self) -> None:
        """Undoes this turn's changes.

        The pycrdt document is discarded. Its replacement gets a new Yjs client id, so the ids of the undone edits are
        not reused.
        """
        if self._operations:
            self._operations = []
            self._doc = None

    def __copy__(self) -> Self:
        # A shallow copy would share the pending operations and the pycrdt document.
        return type(self)(self.value)

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        return self.__copy__()

    def _all_parts(self) -> list[bytes]:
        """The updates that make the document, with this turn's changes."""
        parts = list(self._parts)
        for operation in self._operations:
            if operation.name == "merge":
                parts.append(_update_of(operation))
            else:
                parts = [EMPTY]
        return parts

    def _check_pairs(self, updates: list[bytes], *, is_merge: bool) -> None:
        """Discards the pycrdt document if these updates split one of its surrogate pairs."""
        if self._doc is not None and self._pairs.record(updates, may_be_early=is_merge):
            self._doc = None

    def _apply(self, update: bytes) -> bytes:
        """Applies an update to the pycrdt document, and returns it in the form that pycrdt has read."""
        assert self._doc is not None
        readable = portable(self._pairs.split(update))
        self._is_applying = True
        try:
            self._doc.apply_update(readable)
        finally:
            self._is_applying = False
        return readable

    def _changed(self, event: Any) -> None:
        if not self._is_applying:
            self._record("merge", event.update)
            self._pairs.record([event.update])


def _library() -> type[Doc[Any]]:
    try:
        from pycrdt import Doc
    except ImportError as error:
        raise invalid_operation(
            "documents are edited by the library pycrdt, which is not installed; pip install 'crdtmesh[text]'"
        ) from error
    return Doc


def _checked(update: bytes) -> bytes:
    if not isinstance(update, bytes | bytearray | memoryview):
        raise invalid_operation(f"expected the bytes of an update of Yjs, got {shorten(update)}")
    data = bytes(update)
    try:
        parse(data)
    except CodecError as error:
        raise invalid_operation(str(error)) from error
    return data


def _update_of(operation: Operation) -> bytes:
    [update] = operation.arguments
    assert isinstance(update, bytes)
    return update


def _is_whole(doc: Doc[Any], update: bytes) -> bool:
    """Returns True if a pycrdt document has nothing beyond a Yjs update that was applied to it.

    It has more if another writer cleared the state; it must then be rebuilt.
    """
    return clocks(doc.get_state()) == clocks(get_state(update))
