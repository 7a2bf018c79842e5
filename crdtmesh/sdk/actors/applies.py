"""Event sourcing for actors: `ctx.emit(ItemPut("milk"))` records an event, and `@applies` changes the state.

This module finds the events that a class accepts, and lets the host check that only events change the state. Each event
is encoded and decoded before it is applied, so the method sees exactly what a later replay will see.
"""

import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple, TypeVar

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.names import nearest
from crdtmesh.sdk.stored_states.evolution import EventReader
from crdtmesh.sdk.stored_states.opaque import OpaqueType, StateUnreadable
from crdtmesh.sdk.values.checks import Mismatch, is_record
from crdtmesh.sdk.values.type_aliases import resolved_hints
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import apply_notes

F = TypeVar("F", bound=Callable[..., Any])

_MARK: Final = "__crdtmesh_applies__"

UNFOLDED: Final = sentinel("UNFOLDED")
"""Placeholder for a turn's event-sourced state (`Journal.folded`) until the turn emits its first event."""

_SCALARS: Final = frozenset({str, int, float, bool, bytes, type(None)})

EVENTS_MAX: Final = 1_024
"""Limit on the events that one turn may emit. It bounds the state's size, because recent events are stored in it."""


def applies(method: F) -> F:
    """Marks a method `(self, state, event)` that applies an event to the state; the annotation selects the event.

        @applies
        def item_put(self, state: Cart, event: ItemPut) -> None:
            state.items[event.item] = state.items.get(event.item, 0) + 1

    The method changes the state or returns a new state. Its result must depend only on the state and the event, and not
    on the time, for example, because events are replayed when the state is rebuilt.
    """
    setattr(method, _MARK, True)
    return method


class Emitted(NamedTuple):
    """An encoded event: the name of its class, and the type URL and bytes of a protobuf `Any`."""

    name: str
    type_url: str
    payload: bytes


class Applier(NamedTuple):
    """The method that applies one kind of event.

    Attributes:
        kind: the event's type.
        method: the `@applies` method.
        reader: converts events that earlier versions of the class stored.
    """

    kind: OpaqueType
    method: Callable[[Any, Any, Any], Any]
    reader: EventReader

    def read_stored(self, event: Emitted) -> Any:
        """Returns a stored event as an instance of the present class.

        Raises:
            StateUnreadable: it does not fit the class.
            UpcastFailed: the upcaster raised.
        """
        try:
            read = self.reader.read(event.name, payloads.decode(event.type_url, event.payload))
        except (Mismatch, payloads.PayloadError) as error:
            raise StateUnreadable(
                f"an event doesn't fit {self.kind.name}: {error}; convert it with @evolves(upcast=...)"
            ) from None
        apply_notes(payloads.notes_in(event.type_url, event.payload), read, allows_base=True)
        return read

    def apply(self, user: object, state: Any, event: Any) -> Any:
        """Applies an event and returns the new state."""
        after = self.method(user, state, event)
        return state if after is None else after


Appliers = Mapping[str, Applier]
"""The `@applies` methods of an actor, keyed by the present and earlier names of their event classes."""

NO_APPLIERS: Final[Appliers] = frozendict()


def appliers_of(actor_class: type) -> Appliers:
    """Returns the `@applies` methods of a class.

    Raises:
        DefinitionError: a method has the wrong signature, or two methods apply the same event.
    """
    found: dict[str, Applier] = {}
    for attribute in dir(actor_class):
        method = inspect.getattr_static(actor_class, attribute)
        if not getattr(method, _MARK, False):
            continue
        try:
            event = _event_of(method)
        except DefinitionError as error:
            raise DefinitionError(f"{actor_class.__name__}: @applies {attribute!r}: {error}") from None
        applier = Applier(OpaqueType(event, is_event=True), method, EventReader(event))
        for name in applier.reader.names:
            if name in found:
                raise DefinitionError(f"{actor_class.__name__}: two methods apply {name}; keep one of them")
            found[name] = applier
    return frozendict(found) if found else NO_APPLIERS


def _event_of(method: Any) -> type:
    try:  # the signature evaluates annotations too
        parameters = list(inspect.signature(method).parameters) if inspect.isfunction(method) else []
        if len(parameters) != 3 or inspect.iscoroutinefunction(method) or inspect.isgeneratorfunction(method):
            raise DefinitionError("expected a plain method with (self, state, event)")
        event = resolved_hints(method).get(parameters[2])
    except NameError as error:
        raise DefinitionError(f"an annotation names something unknown: {error}") from None
    if isinstance(event, type) and is_record(event):
        return event
    raise DefinitionError(
        f"expected a dataclass, TypedDict, Pydantic model or protobuf message as its event, got {event!r:.64}"
    )


def _typed_dict_name(appliers: Appliers, event: dict[str, Any]) -> str:
    """Returns the name of the TypedDict event class to which a dict belongs.

    A dict does not know its TypedDict at run time, so the class is found by matching keys and values.

    Raises:
        TypeError: it fits none or several of the TypedDicts that the class applies.
    """
    known = [name for name, applier in appliers.items() if applier.kind.is_typed_dict and name == applier.kind.name]
    if len(known) <= 1:
        return known[0] if known else "dict"
    names = [name for name in known if appliers[name].kind.fits(event)]
    if len(names) != 1:
        words = f"the event fits {len(names)} of the TypedDicts {', '.join(known)}"
        raise TypeError(f"{words}; it must fit exactly one. A Literal field tells similar ones apart")
    return names[0]


def _is_immutable(event: Any) -> bool:
    """Whether an event is a frozen dataclass with only scalar fields. May return False for other immutable events."""
    options = getattr(event, "__dataclass_params__", None)
    if options is None or not options.frozen or not hasattr(event, "__dict__"):
        return False
    return _SCALARS.issuperset(map(type, vars(event).values()))


def fold(user: object, appliers: Appliers, state: Any, events: Iterable[Emitted]) -> Any:
    """Applies stored events in order, and returns the resulting state.

    Raises:
        ValueError: an event has no `@applies` method, or no longer fits its class.
        UpcastFailed: an upcaster raised.
    """
    for event in events:
        name, applier = event.name, appliers.get(event.name)
        if applier is None:
            hint = f"if the class was renamed, add @evolves(was={name!r:.64})"
            raise ValueError(f"no @applies takes {name!r:.64}; {hint}; {nearest(name, appliers)}")
        state = applier.apply(user, state, applier.read_stored(event))
    return state


class Journal:
    """The events of one turn.

    Each event is applied twice: to the state that the handler sees, and to a private copy. If the two differ at the end
    of the turn, the handler has changed its state directly.

    Args:
        user: the actor's object.
        appliers: the `@applies` methods of its class.
        spare: returns a separate, modifiable copy of the state from before the turn.

    Attributes:
        emitted: the events that the turn has emitted so far.
        folded: the private copy after these events; UNFOLDED if there are none.
        beginning: a base snapshot that the turn computed: its sequence number, type URL and bytes.
        is_rebuilt: the turn has rebuilt the state from the history.
    """

    __slots__ = ("_appliers", "_spare", "_user", "beginning", "emitted", "folded", "is_rebuilt")

    def __init__(self, user: object, appliers: Appliers, spare: Callable[[], Any]) -> None:
        self._user = user
        self._appliers = appliers
        self._spare = spare
        self.emitted: list[Emitted] = []
        self.folded: Any = UNFOLDED
        self.beginning: tuple[int, str, bytes] | None = None
        self.is_rebuilt = False

    @property
    def is_silent(self) -> bool:
        """Whether the turn has nothing to add to the history: no events, and no snapshot to replace expired events."""
        return not self.emitted and self.beginning is None

    def emit(self, state: Any, event: Any) -> Any:
        """Records and applies an event, and returns the new state.

        Raises:
            TypeError, ValueError: no method applies the event, or the turn has too many events.
        """
        kind = type(event)
        name = kind.DESCRIPTOR.full_name if hasattr(kind, "DESCRIPTOR") else kind.__name__
        if kind is dict:
            name = _typed_dict_name(self._appliers, event)
        applier = self._appliers.get(name)
        if applier is None:
            known = nearest(name, self._appliers) if self._appliers else "the class has none"
            raise TypeError(f"no @applies takes {name!r:.64}; {known}")
        if len(self.emitted) >= EVENTS_MAX:
            raise ValueError(f"at most {EVENTS_MAX} events a turn; combine related changes into one event")
        type_url, payload = applier.kind.encode(event)
        if self.folded is UNFOLDED:
            self.folded = self._spare()
        read = applier.kind.copy(type_url, payload, event)
        self.folded = applier.apply(self._user, self.folded, read)
        # The handler's state and the private copy must not share mutable objects, and the method may have stored the
        # event itself in the state. The event is therefore decoded a second time, unless it is immutable.
        after = applier.apply(self._user, state, read if _is_immutable(read) else applier.kind.copy(type_url, payload))
        self.emitted.append(Emitted(name, type_url, payload))
        return after
