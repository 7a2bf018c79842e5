"""The host's copy of an opaque state: whether a turn changed it, and the new state for the node if so.

A handler may change `ctx.state` in place or assign a new one. A turn that changed it answers with the whole state, one
that did not with none.
"""

from __future__ import annotations

from typing import Any, Final

from crdtmesh.sdk.actors.applies import UNFOLDED, Journal
from crdtmesh.sdk.actors.opaque import OpaqueType
from crdtmesh.wire.gen.spawn.actors import actor_pb2

_UNSET: Final = object()


class OpaqueCopy:
    """The host's copy of one opaque state, and the tags beside it.

    It is kept encoded, too: an object that a handler changed is compared with it, or restored from it.
    """

    __slots__ = ("_changed", "_data", "_initial", "_kept_tags", "_spare", "_type", "_type_url", "_value")

    def __init__(self, kind: OpaqueType, initial: tuple[str, bytes]) -> None:
        self._type = kind
        self._initial = initial
        self._type_url, self._data = initial
        self._kept_tags: dict[str, str] = {}
        self._value: Any = _UNSET
        # The same state once more, for a turn that emits events.
        self._spare: Any = _UNSET
        self._changed: tuple[str, bytes, Any, dict[str, str]] | None = None

    def load(self, state: actor_pb2.ActorState) -> None:
        """Takes the node's state over; without an Any it is the one that the actor begins with."""
        held = state.state
        self._type_url, self._data = (held.type_url, held.value) if held.type_url else self._initial
        self._kept_tags = dict(state.tags)
        self._value = self._spare = _UNSET

    def begin(self) -> tuple[Any, dict[str, str]]:
        """The state and the tags for a turn, which may change both.

        Raises:
            StateUnreadable: the state is none of the declared class.
        """
        if self._value is _UNSET:
            self._value = self._type.decode(self._type_url, self._data)
            # Other code may have written the same state in other bytes; a turn's new state is compared with ours.
            self._type_url, self._data = self._type.encode(self._value)
        return self._value, dict(self._kept_tags)

    def change(
        self, value: Any, tags: dict[str, str], told: actor_pb2.ActorState | None = None
    ) -> actor_pb2.ActorState | None:
        """The changes of a turn: state and tags as the node is told, None when the turn left both as they were.

        They are written where they are to stand, if `told` says where: a copy takes longer than all else.

        Complexity: O(state).

        Raises:
            PayloadError: the value that the handler left is no state of the declared class.
        """
        type_url, data = self._type.encode(value)
        tags = dict(tags)
        is_same = (type_url, data) == (self._type_url, self._data)
        if is_same and tags == self._kept_tags:
            self._value = value
            return None
        # Decoded anew: a state that is unreadable now would be so later, and the handler may keep the assigned value.
        later = self._value if is_same else self._type.copy(type_url, data)
        self._changed = (type_url, data, later, tags)
        message = actor_pb2.ActorState() if told is None else told
        message.SetInParent()
        if tags:
            message.tags.update(tags)
        if not is_same:
            held = message.state
            held.type_url, held.value = type_url, data
        return message

    def spare(self) -> Any:
        """The state before the turn once more, which is the taker's to change."""
        spare, self._spare = self._spare, _UNSET
        return self._type.decode(self._type_url, self._data) if spare is _UNSET else spare

    def check(self, journal: Journal) -> None:
        """Lets a turn pass whose events alone account for the changes that the last `change` found.

        Raises:
            TypeError: it changed the state in another way, which a rebuild would undo.
        """
        if journal.is_rebuilt or (journal.folded is UNFOLDED and self._changed is None):
            return
        after = (self._changed or (self._type_url, self._data))[:2]
        if journal.folded is UNFOLDED or self._type.encode(journal.folded) != after:
            raise TypeError(
                "the state was changed beside @applies, and would be lost when it is rebuilt from its events: emit an "
                "event for each change, and have its method decide by state and event alone"
            )
        self._spare = journal.folded

    def commit(self) -> None:
        """Makes the answer of the last `change` the state."""
        if self._changed is not None:
            self._type_url, self._data, self._value, self._kept_tags = self._changed
            self._changed = None

    def roll_back(self) -> None:
        """Undoes the handler's changes of the state."""
        self._spare = _UNSET
        self._changed = None
        self._value = _UNSET
