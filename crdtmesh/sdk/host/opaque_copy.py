"""The host's copy of an opaque state. Detects whether a turn changed it, and encodes the new state.

A handler may change `ctx.state` in place or assign a new value. The answer of a turn includes the full state if it
changed, and no state otherwise.
"""

from __future__ import annotations

from typing import Any, Final

from crdtmesh.sdk.actors.applies import UNFOLDED, Journal
from crdtmesh.sdk.actors.opaque import OpaqueType
from crdtmesh.wire.gen.spawn.actors import actor_pb2

_UNSET: Final = object()


class OpaqueCopy:
    """The host's copy of one opaque state and its tags.

    The encoded bytes are kept too, to detect changes and to restore the state after a failed turn.
    """

    __slots__ = (
        "_changed",
        "_data",
        "_has_history",
        "_initial",
        "_kept_tags",
        "_sent",
        "_spare",
        "_type",
        "_type_url",
        "_value",
    )

    def __init__(self, kind: OpaqueType, initial: tuple[str, bytes], *, has_history: bool = False) -> None:
        self._has_history = has_history
        self._type = kind
        self._initial = initial
        self._type_url, self._data = initial
        self._kept_tags: dict[str, str] = {}
        self._value: Any = _UNSET
        # A second copy of the state. A turn's events are applied to it too, to detect changes that bypass `@applies`.
        self._spare: Any = _UNSET
        self._changed: tuple[str, bytes, Any, dict[str, str]] | None = None
        self._sent = initial  # the state that the last turn left, encoded as it was sent

    def load(self, state: actor_pb2.ActorState) -> None:
        """Loads the node's state. If the message has no state, loads the actor's initial state."""
        held = state.state
        self._type_url, self._data = (held.type_url, held.value) if held.type_url else self._initial
        self._kept_tags = dict(state.tags)
        self._value = self._spare = _UNSET

    def begin(self) -> tuple[Any, dict[str, str]]:
        """Returns the state and the tags for a turn, which may change both.

        Raises:
            StateUnreadable: the state cannot be decoded as the declared class.
        """
        if self._value is _UNSET:
            self._value = self._type.decode(self._type_url, self._data)
            # Re-encode for later comparisons, because other code may have encoded an equal state differently.
            self._type_url, self._data = self._type.encode(self._value)
        return self._value, dict(self._kept_tags)

    def change(
        self, value: Any, tags: dict[str, str], target: actor_pb2.ActorState | None = None
    ) -> actor_pb2.ActorState | None:
        """Returns the state and tags to send to the node, or None if the turn changed neither.

        They become current at `commit`. If only the tags changed, the result omits the state.

        If `target` is given, the result is written into it, which saves an expensive copy of the message.

        Complexity: O(state).

        Raises:
            PayloadError: the handler left a value that is not of the declared class.
        """
        type_url, data = self._sent = self._type.encode(value)
        tags = dict(tags)
        is_same = (type_url, data) == (self._type_url, self._data)
        if is_same and value is not self._value:
            # The handler assigned an equal object, such as a constant. Later turns must not change that object.
            self._value = _UNSET
        if is_same and tags == self._kept_tags:
            return None
        # Decode the new bytes for the next turn. An unreadable state then fails this turn, and the handler cannot
        # change the state later through an object that it kept.
        later = self._value if is_same else self._type.copy(type_url, data)
        # Decoding may convert values, such as an int in a float field. The next turn would take that for a change,
        # and a history would record it. Without a history it costs one needless write, which is cheaper than encoding
        # every state twice.
        compared = self._type.encode(later) if self._has_history and not is_same else self._sent
        self._changed = (*compared, later, tags)
        message = actor_pb2.ActorState() if target is None else target
        message.SetInParent()
        if tags:
            message.tags.update(tags)
        if not is_same:
            held = message.state
            held.type_url, held.value = type_url, data
        return message

    def spare(self) -> Any:
        """Returns a separate copy of the state from before the turn, which the caller may modify."""
        spare, self._spare = self._spare, _UNSET
        return self._type.decode(self._type_url, self._data) if spare is _UNSET else spare

    def check(self, journal: Journal) -> None:
        """Checks that an event-sourced actor changed its state only through the events of this turn.

        Raises:
            TypeError: the turn also changed the state directly, which a rebuild from the events would undo.
        """
        if journal.is_rebuilt or (journal.folded is UNFOLDED and self._changed is None):
            return
        if journal.folded is UNFOLDED or self._type.encode(journal.folded) != self._sent:
            raise TypeError(
                "the state was changed outside of @applies, and a rebuild from its events would lose that: emit an "
                "event for each change, and let its method depend only on the state and the event"
            )
        is_converted = self._changed is not None and self._changed[:2] != self._sent
        self._spare = _UNSET if is_converted else journal.folded

    def commit(self) -> None:
        """Makes the result of the last `change` the current state."""
        if self._changed is not None:
            self._type_url, self._data, self._value, self._kept_tags = self._changed
            self._changed = None

    def roll_back(self) -> None:
        """Undoes the handler's changes of the state."""
        self._spare = _UNSET
        self._changed = None
        self._value = _UNSET
