"""Decodes the node's updates of a CRDT state, and applies them to the host's copy."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.parts import DocumentEdit, ListSplice
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.sdk.live.json_document import JsonDocument
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2


class _ChangedKeys(NamedTuple):
    path: Sequence[str]
    changed: dict[str, PlainValue]
    removed: Sequence[str]


class StateChange(NamedTuple):
    """A whole value, the changed elements of a set, the changed keys of a map, or the edits of a document.

    It is queued in order with the turns.
    """

    is_whole: bool = False
    value: PlainValue = None
    added: Sequence[PlainValue] = ()
    removed: Sequence[PlainValue] = ()
    objects: Sequence[_ChangedKeys] | None = None
    edits: Sequence[DocumentEdit] = ()

    def apply_to(self, state: LiveState) -> None:
        """Brings a copy up to date. Raises ValueError or CrdtError if the change does not match its type."""
        if self.is_whole:
            state.load_value(self.value)
        elif self.edits:
            if not isinstance(state, JsonDocument):
                raise ValueError(f"expected a change of a {state.type_name}, got the edits of a document")
            state.apply_edits(self.edits)
        elif self.objects is None:
            state.apply_change(self.added, self.removed)
        else:
            for path, changed, removed in self.objects:
                state.apply_parts_at(path, changed, removed)


def decode_change(update: pb.StateUpdate) -> StateChange:
    """Decodes an update of a CRDT state. Raises CrdtError if it has an invalid value."""
    kind = update.WhichOneof("update")
    if kind == "value":
        _, value = values.plain_from_value(update.value)
        return StateChange(is_whole=True, value=value)
    if kind == "parts":
        objects = [_decode_keys(each) for each in update.parts.objects]
        return StateChange(objects=objects, edits=[_decode_edit(each) for each in update.parts.edits])
    return StateChange(
        added=[values.plain_from_data(data) for data in update.set.added],
        removed=[values.plain_from_data(data) for data in update.set.removed],
    )


def _decode_keys(message: pb.ChangedKeys) -> _ChangedKeys:
    return _ChangedKeys(tuple(message.path), _decode_entries(message.changed), tuple(message.removed))


def _decode_entries(entries: Mapping[str, values_pb2.Data]) -> dict[str, PlainValue]:
    return {key: values.plain_from_data(entries[key], is_read=True) for key in sorted(entries)}


def _decode_edit(message: pb.DocumentEdit) -> DocumentEdit:
    path = tuple([step.integer if step.HasField("integer") else step.text for step in message.path])
    splices: list[ListSplice] = []
    for splice in message.splices:
        inserted = [values.plain_from_data(data, is_read=True) for data in splice.inserted]
        splices.append(ListSplice(splice.index, splice.removed_count, inserted))
    return DocumentEdit(path, _decode_entries(message.changed), list(message.removed), splices)
