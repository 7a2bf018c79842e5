"""Schema evolution: reading events and states that were stored under an earlier name or with other fields.

Stored events never change. They are converted each time they are read: by a rebuild, by a projection, and by `history`.
A state is converted when its actor is activated, and is stored in the new form with its next change.
"""

import copy
import weakref
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

lazy from google.protobuf.message import DecodeError

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.values.checks import Mismatch, Purpose, check_for

C = TypeVar("C", bound=type)

Upcaster: TypeAlias = Callable[[str, Any], Any]

_MARK: Final = "__crdtmesh_evolves__"
_event_classes: Final[weakref.WeakSet[type]] = weakref.WeakSet()


class _Evolution(NamedTuple):
    was: tuple[str, ...] = ()
    upcasters: tuple[Upcaster, ...] = ()


def earlier_names(decorator: str, was: str | Iterable[str]) -> tuple[str, ...]:
    """Returns the names in a `was=` argument.

    Raises:
        DefinitionError: it is neither a name nor a list of names.
    """
    names = tuple(was) if isinstance(was, Iterable) and not isinstance(was, str) else (was,)
    if not all(isinstance(name, str) and name for name in names):
        raise DefinitionError(f"{decorator}: expected was= to be a name or a list of names, got {was!r:.64}")
    return names


def evolves(*, was: str | Iterable[str] = (), upcast: Upcaster | Sequence[Upcaster] | None = None) -> Callable[[C], C]:
    """Declares how an event class or a state class reads what its earlier versions stored.

        def with_count(name: str, stored: dict[str, Any]) -> ItemPut:
            return ItemPut(item=stored["article"], count=1)

        @evolves(was="ItemAdded", upcast=with_count)
        @dataclass
        class ItemPut:
            item: str
            count: int

    Events are converted for rebuilds, projections and `history`. For a protobuf message, call the decorator:
    `evolves(...)(Message)`.

    A state is converted when its actor is activated, and is stored in the new form with its next change. Hosts of the
    earlier release then refuse it. For a further migration, append a function: `upcast=[first, second]`. A stored state
    records how many of them it has passed, so never remove one. The upcasters of a class within a state run for each
    of its objects, after those of the enclosing class.

    An object in a CRDT has no version. It is converted when it is read, if it both lacks a declared field and has an
    undeclared one. The read fails if that is still so afterwards.

    Args:
        was: earlier names of the class; full names for protobuf messages.
        upcast: gets the stored name and value, and returns an instance of the class or a dict of its fields. It is
            called for every event with an earlier name, and for events with the present name that no longer fit the
            class. For a state, it is called if the state was stored before the function was declared. Its result
            must depend on its arguments only.

    Raises:
        DefinitionError: neither argument is given, or one has the wrong type.
    """
    names = earlier_names("evolves", was)
    upcasters: tuple[Upcaster, ...] = ()
    if upcast is not None:
        upcasters = tuple(upcast) if isinstance(upcast, Sequence) else (upcast,)
    if not (names or upcasters) or not all(map(callable, upcasters)):
        raise DefinitionError("evolves: expected was='EarlierName', upcast=function, or both")

    def mark(kind: C) -> C:
        setattr(kind, _MARK, _Evolution(names, upcasters))
        return kind

    return mark


def upcasters_of(kind: type) -> tuple[Upcaster, ...]:
    """Returns the `upcast=` functions of a state class, which a subclass inherits."""
    evolution: _Evolution = getattr(kind, _MARK, _Evolution())
    return evolution.upcasters


def version_names(kind: type) -> list[str]:
    """Returns the names under which a state may record the version of a nested class. The first is the one to write.

    That is the earliest name of the class that declares the upcasters, so that a rename can be rolled back.
    """
    declaring = [each for each in kind.__mro__ if _MARK in vars(each)]
    return [name for each in declaring for name in (*vars(each)[_MARK].was, each.__name__)]


def is_event_class(kind: type) -> bool:
    """Whether an `@applies` or `@follows` method takes this class, or a base of it."""
    return any(each in _event_classes for each in kind.__mro__)


class EventReader:
    """Reads stored events as instances of one class.

    Attributes:
        name: the name under which its events are stored now.
        names: that name and the earlier ones.
        has_evolved: the class is declared with `evolves`.
        has_upcaster: that declaration has `upcast=`.
        check_written: converts a value to the class, and treats unknown fields as a direct call does.
    """

    def __init__(self, kind: type) -> None:
        evolution: _Evolution = vars(kind).get(_MARK, _Evolution())  # a subclass does not inherit earlier names
        if len(evolution.upcasters) > 1:
            raise DefinitionError(f"evolves: the event {kind.__name__} takes one upcast function; a list is for states")
        _event_classes.add(kind)
        self._kind: Any = kind
        self._check = check_for(kind, Purpose.EVENT)
        self.check_written = check_for(kind, Purpose.WRITTEN)
        self._upcast = evolution.upcasters[0] if evolution.upcasters else None
        self.names = self.names_of(kind)
        self.name = self.names[0]
        self.has_upcaster = self._upcast is not None
        self.has_evolved = _MARK in vars(kind)

    @staticmethod
    def names_of(kind: type) -> tuple[str, ...]:
        """Returns the present and the earlier names of a class."""
        name = kind.DESCRIPTOR.full_name if hasattr(kind, "DESCRIPTOR") else kind.__name__
        return tuple(dict.fromkeys((name, *vars(kind).get(_MARK, _Evolution()).was)))

    def read(self, name: str, stored: Any) -> Any:
        """Returns the event for a stored name and its decoded value.

        Raises:
            Mismatch: the value, or the upcaster's result, does not fit the class.
            UpcastFailed: the upcaster raised.
        """
        if self._upcast is None:
            return self._check(stored if name == self.name else self._renamed(stored))
        if name == self.name:
            try:
                return self._check(stored)
            except Mismatch:
                pass
        try:
            result = self._upcast(name, copy.deepcopy(stored))
        except Exception as error:
            raise UpcastFailed(f"the upcaster of {self.name} raised {error!r:.200} for a stored {name}") from error
        return self.check_written(result)

    def _renamed(self, stored: Any) -> Any:
        """Parses a protobuf message that was stored under its class's earlier name as the present class.

        Other values are returned unchanged.
        """
        if not (hasattr(self._kind, "DESCRIPTOR") and hasattr(stored, "DESCRIPTOR")):
            return stored

        is_unparsed = stored.DESCRIPTOR.full_name == "google.protobuf.Any"  # the earlier class is not loaded
        try:
            return self._kind.FromString(stored.value if is_unparsed else stored.SerializeToString())
        except DecodeError as error:
            raise Mismatch(str(error)) from None


class UpcastFailed(Exception):
    """An `upcast=` function, which converts stored events or states, raised an exception. See `__cause__`."""
