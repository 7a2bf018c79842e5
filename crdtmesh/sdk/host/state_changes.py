"""Decodes the node's updates of a CRDT state, and applies them to the host's copy."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb


class _ChangedKeys(NamedTuple):
    path: Sequence[str]
    changed: dict[str, PlainValue]
    removed: Sequence[str]


class StateChange(NamedTuple):
    """A whole value, the changed elements of a set, or the changed keys of a map or document.

    It is queued in order with the turns.
    """

    is_whole: bool = False
    value: PlainValue = None
    added: Sequence[PlainValue] = ()
    removed: Sequence[PlainValue] = ()
    objects: Sequence[_ChangedKeys] | None = None

    def apply_to(self, state: LiveState) -> None:
        """Brings a copy up to date. Raises ValueError or CrdtError if the change does not match its type."""
        if self.is_whole:
            state.load_value(self.value)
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
        return StateChange(objects=[_decode_keys(each) for each in update.parts.objects])
    return StateChange(
        added=[values.plain_from_data(data) for data in update.set.added],
        removed=[values.plain_from_data(data) for data in update.set.removed],
    )


def _decode_keys(message: pb.ChangedKeys) -> _ChangedKeys:
    entries = message.changed
    changed = {key: values.plain_from_data(entries[key], is_read=True) for key in sorted(entries)}
    return _ChangedKeys(tuple(message.path), changed, tuple(message.removed))
