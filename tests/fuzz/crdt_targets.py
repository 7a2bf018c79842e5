"""Fuzz targets for encoded data types: deltas, texts and Yjs documents."""

from __future__ import annotations

from contextlib import suppress
from functools import cache
from typing import Any, Final

from pycrdt import Doc, Map, Text, XmlElement, XmlFragment, XmlText

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import deltas
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CodecError, CrdtError, InvalidOperation
from crdtmesh.crdts.state import State
from crdtmesh.crdts.yjs.library.sequence import Sequence
from crdtmesh.crdts.yjs.y_document import Y_DOCUMENT
from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.crdts.yjs.yjs_merging import merged
from crdtmesh.crdts.yjs.yjs_portable import portable
from crdtmesh.crdts.yjs.yjs_updates import pack, parse
from tests.fuzz.engine import Target

# Each CRDT type supports some of these operations.
_OPERATIONS: Final = (
    Operation("add", ("milk",)),
    Operation("increment", (3,)),
    Operation("set", ("x",)),
    Operation("set", (5,)),
    Operation("put", ("k", "v")),
    Operation("put", ("k", ("v",))),
    Operation("enable", ()),
    Operation("insert", (0, "ab")),
    Operation("vote", ("yes",)),
)


def _delta(data: bytes) -> None:
    names = list(registry.names())
    if not data:
        return
    data_type, table = registry.get(names[data[0] % len(names)]), ReplicaTable(capacity=8)
    try:
        delta = deltas.decode_delta(data_type, data[1:], table)
    except CodecError:
        return
    assert all(dot in delta.context for dot in data_type.dots(delta.store))
    data_type.value(delta.store)
    again = deltas.encode_delta(data_type, delta)
    assert delta == deltas.decode_delta(data_type, again, table)


def _deltas() -> list[bytes]:
    """Returns a small encoded state of each type, prefixed with its type byte."""
    made = []
    for number, name in enumerate(registry.names()):
        data_type, table = registry.get(name), ReplicaTable()
        state = State(data_type, table, replica_id=b"a" * 16)
        for operation in _OPERATIONS:
            with suppress(CrdtError, TypeError, ValueError):
                state.apply(operation, now_ms=1)
        made.append(bytes((number,)) + state.encode())
    return made


def _text(data: bytes) -> None:
    sequence = Sequence(1)
    sequence.insert(0, "abc")
    half = len(data) // 2
    for part in (data, data[:half], data[half:]):
        with suppress(CodecError):
            sequence.apply(part)
            Sequence.begins(part)
    str(sequence)


def _texts() -> list[bytes]:
    sequence = Sequence(7)
    return [sequence.insert(0, "hello"), sequence.insert(2, "ä€𝄞"), sequence.delete(1, 3)]


def _document(data: bytes) -> None:
    """Input that our parser accepts must be safe for the library, both alone and merged with its document."""
    [whole] = _documents()
    with suppress(CodecError):
        document: Doc[Any] = Doc(client_id=1)
        copy = Document()
        document.apply_update(portable(pack(merged([parse(data), parse(whole)]))))
        document = Doc(client_id=1)
        for update in (data, whole):
            ready = copy.apply(update)
            if ready is not None:
                document.apply_update(portable(ready))
        Doc(client_id=1).apply_update(portable(copy.missing(b"\0")))
    _rewritten(data, whole)


def _rewritten(*updates: bytes) -> None:
    """Rewriting a document must preserve its content, for any input."""
    table = ReplicaTable()
    states: list[State[Any]] = [State(Y_DOCUMENT, table, replica_id=bytes([name]) * 16) for name in b"abc"]
    for state, update in zip(states, updates, strict=False):
        with suppress(InvalidOperation):
            state.apply(Operation("merge", (update,)))
        states[-1].join(state)
    before = states[-1].value
    states[-1].apply(Operation("rewrite"))
    assert before == states[-1].value


@cache
def _documents() -> list[bytes]:
    document: Any = Doc({"t": Text("hé😀"), "m": Map({"k": [1.5, b"b", None]}), "x": XmlFragment()}, client_id=7)
    document["x"].children.append(XmlElement("p", {"class": "c"}, [XmlText("word")]))
    document["t"].format(0, 1, {"bold": True})
    document["t"].insert_embed(0, {"image": "i"})
    del document["t"][0:1]
    document["m"]["inner"] = Doc(guid="g")
    return [document.get_update()]


TARGETS: Final = (
    Target("delta", ("crdtmesh.crdts.",), _deltas, _delta),
    Target("document", ("crdtmesh.crdts.yjs.",), _documents, _document),
    Target("text", ("crdtmesh.crdts.yjs.library.", "crdtmesh.crdts.yjs.text_updates"), _texts, _text),
)
