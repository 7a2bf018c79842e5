"""The host's copy of an opaque state. Detects whether a turn changed it, and encodes the new state.

A handler may change `ctx.state` in place or assign a new value. The answer of a turn includes the full state if it
changed, and no state otherwise.
"""

from contextlib import suppress
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.actors.applies import UNFOLDED, Journal
from crdtmesh.sdk.stored_states.opaque import LoadedState, OpaqueType
from crdtmesh.sdk.stored_states.stored_fields import Selector, unknown_in, without_inherited
from crdtmesh.sdk.values.round_trip import is_same_value
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from crdtmesh.wire.new_fields import has_unknown_fields

_UNSET: Final = sentinel("_UNSET")
_NO_ARGUMENT: Final[tuple[str, bytes]] = "", b""


class _Change(NamedTuple):
    """What a turn leaves for the next, once it is committed. `loaded` is None if `stored` must be decoded again."""

    stored: tuple[str, bytes]
    loaded: LoadedState | None
    tags: dict[str, str]


class OpaqueCopy:
    """The host's copy of one opaque state and its tags.

    The encoded bytes are kept too, to detect changes and to restore the state after a failed turn.

    Attributes:
        is_rewrite: the last `change` only stores the state in this release's format. The handler has not changed it.
        is_assigned: in the last `change`, the handler has assigned another object that equals the state.
        handler_state: the state of the last `change` without the unknown fields that it has inherited, as a view's row
            needs it. None if it has inherited none.
    """

    __slots__ = (
        "_argument",
        "_changed",
        "_has_history",
        "_initial",
        "_loaded",
        "_reference",
        "_rewritten",
        "_sent",
        "_spare",
        "_stored",
        "_stored_tags",
        "_type",
        "handler_state",
        "is_assigned",
        "is_rewrite",
    )

    def __init__(self, kind: OpaqueType, initial: tuple[str, bytes], *, has_history: bool = False) -> None:
        self._has_history = has_history
        self._type = kind
        self._initial = initial
        self._stored = initial
        self._stored_tags: dict[str, str] = {}
        self._loaded: LoadedState | None = None
        # A second copy of the state. A turn's events are applied to it too, to detect changes that bypass `@applies`.
        self._spare: Any = _UNSET
        # A copy that no handler gets, with which unchanged states are compared. Only a turn without a change makes it.
        self._reference: Any = None
        self._changed: _Change | None = None
        self._sent = initial  # the state that the last turn left, encoded without unknown fields
        self._rewritten: tuple[str, bytes] | None = None  # what the running migration stores
        self._argument = _NO_ARGUMENT  # of the running turn
        self.is_rewrite = False
        self.is_assigned = False
        self.handler_state: bytes | None = None

    def load(self, state: actor_pb2.ActorState) -> None:
        """Loads the node's state. If the message has no state, loads the actor's initial state."""
        held = state.state
        self._stored = (held.type_url, held.value) if held.type_url else self._initial
        self._stored_tags = dict(state.tags)
        self._loaded = self._reference = None
        self._spare = _UNSET

    def begin(self, argument: tuple[str, bytes] = _NO_ARGUMENT) -> tuple[Any, dict[str, str]]:
        """Returns the state and the tags for a turn, which may change both. `argument` is its encoded argument.

        Raises:
            StateUnreadable: the state cannot be decoded as the declared class.
        """
        self._argument = argument
        return self._current().value, dict(self._stored_tags)

    @property
    def stored(self) -> tuple[str, bytes]:
        """The encoded state from which the running turn has started; empty for the initial state."""
        return _NO_ARGUMENT if self._stored is self._initial else self._stored

    def unknown_paths(self) -> set[tuple[str, ...]]:
        """Returns the paths of the state's unknown fields, without list indexes and map keys."""
        loaded = self._current()
        return {field.path for field in unknown_in(loaded.records or loaded.value)}

    def _without_inherited(self, value: Any, before: LoadedState) -> bytes | None:
        _, data = self._sent
        if not hasattr(value, "DESCRIPTOR"):
            return data if before.unknown.paths else None
        # A message holds its unknown fields itself, and may have got them from an event after it was loaded.
        if not before.unknown.paths and not has_unknown_fields(value):
            return None
        event = None
        with suppress(payloads.PayloadError):  # the handler may take no argument
            event = payloads.decode_known(*self._argument)
        return without_inherited(data, type(value).FromString(before.known[1]), event)

    def _current(self) -> LoadedState:
        if self._loaded is None:
            self._loaded = self._type.read(*self._stored)
        return self._loaded

    def _decode_stored(self) -> Any:
        return self._type.decode(*self._stored)

    def presented(self) -> Any:
        """Returns the state for a built-in read: as JSON or a message, in this release's format."""
        return payloads.decode(*self._type.rewritten(self._current()))

    def migrate(self, is_dropped: Selector, *, is_dry_run: bool) -> bool:
        """Makes the running turn store the state in this release's format. Returns False if it already has that."""
        # A copy of its own, because dropping fields modifies it.
        rewritten = self._type.rewritten(self._type.read(*self._stored), is_dropped)
        is_same = rewritten[0] == self._stored[0] and payloads.decode(*rewritten) == payloads.decode(*self._stored)
        self._rewritten = self._stored if is_same or is_dry_run else rewritten
        return not is_same

    def change(
        self, value: Any, tags: dict[str, str], target: actor_pb2.ActorState | None = None
    ) -> actor_pb2.ActorState | None:
        """Returns the state and tags to send to the node, or None if the turn changed neither.

        They become current at `commit`. If only the tags changed, the result omits the state.

        If `target` is given, the result is written into it, which saves an expensive copy of the message.

        Complexity: O(state).

        Raises:
            PayloadError: the handler left a value that is not of the declared class, or that storage would change.
            StateUnreadable: it is unclear where the unknown fields of the stored state belong.
        """
        before = self._current()
        self._sent = self._type.encode(value)
        tags = dict(tags)
        is_same = self._sent == before.known
        self.is_assigned = is_same and value is not before.value
        self.handler_state = self._without_inherited(value, before) if self.is_assigned or not is_same else None
        self._argument = _NO_ARGUMENT
        if self.is_assigned:
            # The handler assigned an equal object, such as a constant. Later turns must not change that object.
            self._loaded = None
            self._type.copy(*self._sent, value)
        elif is_same:
            self._reference = self._type.check_unchanged(before, self._decode_stored, self._reference)
        if self._type.has_unstored:
            self._type.check_unstored(value, self._decode_stored, is_same=is_same)
        rewritten, self._rewritten = self._rewritten, None
        if is_same and rewritten is None and before.is_generated:
            rewritten = self._type.to_store(value, self._sent, before.unknown)
        self.is_rewrite = False
        if not is_same:
            self._changed = self._change_to(value, before, tags)
        elif rewritten is not None and rewritten != self._stored:
            self._changed = _Change(rewritten, None, tags)
            self.is_rewrite = tags == self._stored_tags
        elif tags != self._stored_tags:
            self._changed = _Change(self._stored, self._loaded, tags)
        else:
            return None
        message = actor_pb2.ActorState() if target is None else target
        message.SetInParent()
        if tags:
            message.tags.update(tags)
        if not is_same or self._changed.stored != self._stored:
            held = message.state
            held.type_url, held.value = self._changed.stored
        return message

    def _change_to(self, value: Any, before: LoadedState, tags: dict[str, str]) -> _Change:
        # Decode the new bytes for the next turn. An unreadable state then fails this turn, and the handler cannot
        # change the state later through an object that it kept.
        later = self._type.copy(*self._sent, value)
        if before.unknown.paths or before.unknown.type_url:
            return _Change(self._type.to_store(value, self._sent, before.unknown), None, tags)
        # Decoding may convert values, such as an int in a float field. The next turn would take that for a change,
        # and a history would record it. Without a history it costs one needless write, which is cheaper than encoding
        # every state twice.
        known = self._type.encode(later) if self._has_history else self._sent
        return _Change(self._sent, LoadedState(later, known), tags)

    def spare(self) -> Any:
        """Returns a separate copy of the state from before the turn, which the caller may modify."""
        spare, self._spare = self._spare, _UNSET
        return self._type.copy(*self._current().known) if spare is _UNSET else spare

    def check(self, journal: Journal) -> None:
        """Checks that an event-sourced actor changed its state only through the events of this turn.

        Raises:
            TypeError: the turn also changed the state directly, which a rebuild from the events would undo.
        """
        if journal.is_rebuilt or (self.is_rewrite and journal.folded is UNFOLDED):
            self._spare = _UNSET
            return
        if journal.folded is UNFOLDED and self._changed is None:
            return
        if journal.folded is UNFOLDED or not self._was_sent(journal.folded):
            raise TypeError(
                "the state was changed outside of @applies, and a rebuild from its events would lose that: emit an "
                "event for each change, and let its method depend only on the state and the event"
            )
        later = self._loaded if self._changed is None else self._changed.loaded
        self._spare = journal.folded if later is not None and later.known == self._sent else _UNSET

    def _was_sent(self, value: Any) -> bool:
        encoded = self._type.encode(value)
        return encoded == self._sent or is_same_value(self._type.copy(*encoded), self._type.copy(*self._sent))

    def commit(self) -> None:
        """Makes the result of the last `change` the current state."""
        if self._changed is not None:
            self._stored, self._loaded, self._stored_tags = self._changed
            self._changed = self._reference = None

    def roll_back(self) -> None:
        """Undoes the handler's changes of the state."""
        self._spare = _UNSET
        self._changed = None
        self._rewritten = None
        self._argument = _NO_ARGUMENT
        self._loaded = None
