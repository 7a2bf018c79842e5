"""Specification of a Yjs document as a function of a history, and its operation strategies.

The Yjs library merges the updates that no clear has observed. The strategies draw causally dependent updates of two
editors, in any order and with duplicates.
"""

from __future__ import annotations

from typing import Any, cast

from hypothesis import strategies as st
from pycrdt import Array, Doc, Map, Text, XmlElement, XmlFragment, XmlText

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.yjs.yjs_merging import merged
from crdtmesh.crdts.yjs.yjs_updates import pack, parse
from crdtmesh.testing.histories import Event, History
from crdtmesh.testing.strategies import operation


class _Editor:
    """A document of the library, and what it wrote."""

    def __init__(self, client_id: int) -> None:
        self.doc: Doc[Any] = Doc(client_id=client_id)
        self.updates: list[bytes] = []
        self.doc.observe(lambda event: self.updates.append(event.update))

    def read(self, other: _Editor) -> None:
        """Merges another editor's updates."""
        before = len(self.updates)
        self.doc.apply_update(other.doc.get_update())
        del self.updates[before:]


def _written() -> list[bytes]:
    """Updates of two editors, in the order in which they were written."""
    one, other = _Editor(7), _Editor(300)
    text = one.doc.get("body", type=Text)
    text += "abc"
    other.read(one)
    other.doc.get("body", type=Text).insert(2, "é😀")
    del text[1:2]
    one.doc.get("fields", type=Map)["colour"] = {"deep": [1.5, None, b"\x00"]}
    rows = other.doc.get("rows", type=Array)
    rows.append("first")
    rows.append(Map({"n": 1}))
    one.read(other)
    page = one.doc.get("page", type=XmlFragment)
    page.children.append(XmlElement("p", {"class": "x"}, [XmlText("word")]))
    del page.children[0]
    del one.doc.get("rows", type=Array)[1]
    return [*one.updates, *other.updates, one.doc.get_update()]


UPDATES = _written()

OPERATIONS: dict[str, st.SearchStrategy[Operation]] = {
    "YDocument": st.one_of(
        *[operation("merge", st.sampled_from(UPDATES))] * 7, operation("clear"), operation("rewrite")
    ),
}

FIRST_OPERATIONS: dict[str, tuple[str, PlainValue]] = {"YDocument": ("merge", (UPDATES[0],))}


def _standing(history: History) -> frozenset[Event]:
    """Returns the merges that no clear has observed, including those contained in a surviving rewrite."""
    clears = [event for event in history if event.operation.name == "clear"]
    found = [event for event in history - {*clears} if not any(event in clear.seen for clear in clears)]
    merges = frozenset(event for event in found if event.operation.name == "merge")
    return merges.union(*(_standing(event.seen) for event in found if event.operation.name == "rewrite"))


def document(history: History) -> PlainValue:
    """Merges the surviving updates with the library, and returns the canonical form of the document."""
    doc: Doc[Any] = Doc(client_id=1)
    # Apply them in the order of writing, because the library's pending updates depend on the order of arrival.
    updates = (cast("bytes", event.operation.arguments[0]) for event in _standing(history))
    for update in sorted(updates, key=UPDATES.index):
        doc.apply_update(update)
    return pack(merged([parse(doc.get_update())]))


SPECIFICATIONS = {"YDocument": document}
