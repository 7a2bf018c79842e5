"""`ctx.state` of maps and registers whose values are objects, as in `state=LWWMap[Product]`.

An object is stored as a map with the fields of its JSON form, as a client's handle with `of=Product` stores it.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Final, NamedTuple, get_args, get_origin

from crdtmesh.common.state_versions import versioned_url
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidValue
from crdtmesh.sdk.actors.advice import warn_once
from crdtmesh.sdk.actors.conversions import json_value
from crdtmesh.sdk.actors.evolution import is_event_class, upcasters_of
from crdtmesh.sdk.actors.opaque import LoadedState, OpaqueType
from crdtmesh.sdk.actors.type_aliases import without_aliases
from crdtmesh.sdk.actors.type_hints import class_of
from crdtmesh.sdk.actors.unknown_fields import UnknownFields
from crdtmesh.sdk.live.base import FixedDict, LiveState, identify
from crdtmesh.sdk.live.keyed import require_text
from crdtmesh.sdk.live.maps import LWWMap
from crdtmesh.sdk.live.registers import FWWRegister, LWWRegister, MVRegister
from crdtmesh.sdk.live.snapshot import OBJECT_STATES, Snapshot
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import is_model

_REGISTER_KEY: Final = ""


def read_object(of: OpaqueType, stored: Any) -> LoadedState:
    """Reads a value of a CRDT. It has no version, so it counts as having passed the upcasters of its class.

    Raises:
        StateUnreadable, PayloadError: it does not fit the class.
    """
    type_url, data = payloads.encode_object(stored)
    return of.read(versioned_url(type_url, len(upcasters_of(class_of(of.annotation)))), data)


class _Objects(Snapshot[Any]):
    """Converts between objects and stored maps. Each read returns a new object."""

    of: ClassVar[OpaqueType]

    def __init__(self, *initial: Any, **named: Any) -> None:
        super().__init__(*initial, **named)
        self._loaded: dict[int, LoadedState] = {}  # the objects that this turn has read, by identity

    def commit(self) -> None:
        super().commit()
        self._end_turn()

    def roll_back(self) -> None:
        super().roll_back()
        self._end_turn()

    def _end_turn(self) -> None:
        self._loaded.clear()

    def _load(self, stored: Any) -> LoadedState:
        loaded = read_object(self.of, stored)
        self._loaded[id(loaded.value)] = loaded
        return loaded

    def _origin(self, value: Any, replaced: LoadedState | None) -> LoadedState | None:
        """Returns the source of a value's unknown fields: its own read, or else that of the value that it replaces."""
        return self._loaded.get(id(value), replaced)

    def _as_map(self, value: Any, unknown: UnknownFields | None = None) -> Any:
        try:
            encoded = payloads.encode_object(value) if isinstance(value, dict) else self.of.encode(value)
            self.of.copy(*encoded, value)  # refuses a value that later turns could not read
        except payloads.PayloadError:
            if not is_plain_dicts(value):
                raise
            warn_of_unfit_dict(self.of.name)
            return value
        return payloads.decode(*self.of.to_store(value, encoded, unknown or UnknownFields()))


class _FirstRead(NamedTuple):
    key: str
    loaded: LoadedState


class _TrackedObjects(_Objects):
    """Remembers the objects that a turn has read or written, and stores those that it has changed in place.

    Reading an object also stores it if that has generated a default, such as an id.
    """

    def __init__(self, *initial: Any, **named: Any) -> None:
        super().__init__(*initial, **named)
        self._tracked: dict[str, LoadedState] = {}
        self._first_reads: dict[int, _FirstRead] = {}  # by identity; includes objects that this turn has written
        self._arrivals: dict[str, _FirstRead | None] = {}  # by key: its object's first read before it was put there
        self._replaced: set[str] = set()  # the keys whose object has replaced one that this turn has read

    @property
    def pending(self) -> list[Operation]:
        for key, loaded in list(self._tracked.items()):
            if not self._holds(key):
                continue
            # In a swap, an object leaves its first key only after it was put under the second.
            source = self._before_move(key)
            lacks_fields = source is not None and source.unknown is not loaded.unknown
            if lacks_fields or loaded.is_generated or self.of.encode(loaded.value) != loaded.known:
                self._write(key, loaded.value)
        return self._operations

    def _end_turn(self) -> None:
        super()._end_turn()
        self._tracked.clear()
        self._first_reads.clear()
        self._arrivals.clear()
        self._replaced.clear()

    def _read(self, key: str, stored: Any) -> Any:
        if key not in self._tracked:
            self._tracked[key] = self._load(stored)
        loaded = self._tracked[key]
        self._first_reads.setdefault(id(loaded.value), _FirstRead(key, loaded))
        return loaded.value

    def _before_move(self, key: str) -> LoadedState | None:
        """Returns the earlier read of a key's object if it has moved here from another key, and otherwise None.

        A new object that is put under several keys has not moved, so each key keeps its own unknown fields.
        """
        first = self._arrivals.get(key)
        if first is None:
            return None
        successor = self._current(first.key)
        if successor is None:
            removed = self._tracked.get(first.key)
            was_shared = key in self._replaced and removed is not None and removed.value is first.loaded.value
            return None if was_shared else first.loaded
        if successor.value is first.loaded.value:
            return None
        has_inherited = successor.unknown is first.loaded.unknown and self._arrivals.get(first.key) is None
        return None if has_inherited else first.loaded

    def _current(self, key: str) -> LoadedState | None:
        return self._tracked.get(key) if self._holds(key) else None

    def _write(self, key: str, value: Any) -> None:
        """Stores an object. If the turn has read it or the key, the fields of other releases are preserved."""
        current = self._current(key)
        replaced = None if current is None else self._before_move(key) or current
        if current is None or current.value is not value:
            self._arrivals[key] = self._first_reads.get(id(value))
            if current is None:
                self._replaced.discard(key)
            else:
                self._replaced.add(key)
        before = self._origin(value, self._before_move(key) or replaced)
        unknown = UnknownFields() if before is None else before.unknown
        self._store(key, self._as_map(value, unknown))
        if isinstance(value, dict):
            self._tracked.pop(key, None)  # the next read makes an object of it
        else:
            self._tracked[key] = LoadedState(value, self.of.encode(value), unknown)

    def _holds(self, key: str) -> bool:
        raise NotImplementedError

    def _store(self, key: str, fields: Any) -> None:
        raise NotImplementedError


class _LWWMap(_TrackedObjects, LWWMap[Any]):
    @property
    def value(self) -> dict[str, Any]:
        return FixedDict({key: self[key] for key in self._value})

    def put(self, key: str, value: Any) -> None:
        self._write(key, value)

    def _update(self, items: dict[str, Any]) -> None:
        for key, value in items.items():
            require_text(key)
            identify(self._as_map(value))
        for key, value in items.items():
            self._write(key, value)

    def __getitem__(self, key: str) -> Any:
        return self._read(key, self._value[key])

    def _holds(self, key: str) -> bool:
        return key in self._value

    def _store(self, key: str, fields: Any) -> None:
        super().put(key, fields)


class _LWWRegister(_TrackedObjects, LWWRegister[Any]):
    @property
    def value(self) -> Any:
        return None if self._value is None else self._read(_REGISTER_KEY, self._value)

    def set(self, value: Any) -> None:
        self._write(_REGISTER_KEY, value)

    def _holds(self, key: str) -> bool:
        return self._value is not None

    def _store(self, key: str, fields: Any) -> None:
        super().set(fields)


class _FWWRegister(_Objects, FWWRegister[Any]):
    @property
    def value(self) -> Any:
        stored = super().value
        return None if stored is None else self._load(stored).value

    def set(self, value: Any) -> None:
        super().set(self._as_map(value))


class _MVRegister(_Objects, MVRegister[Any]):
    _current: LoadedState | None = None  # the register's only value, if this turn has read it

    def _end_turn(self) -> None:
        super()._end_turn()
        self._current = None

    @property
    def value(self) -> tuple[Any, ...]:
        found = list(map(self._load, self._value.values()))
        self._current = found[0] if len(found) == 1 else None
        if len(found) == 1 and found[0].is_generated:  # a write would replace concurrent values
            super().set(self._as_map(found[0].value, found[0].unknown))
        return tuple(loaded.value for loaded in found)

    def set(self, value: Any) -> None:
        super().set(self._replacement(value))

    def resolve(self, choose: Callable[[tuple[Any, ...]], Any]) -> None:
        super().resolve(lambda values: self._replacement(choose(values)))

    def _replacement(self, value: Any) -> Any:
        """Returns the map to store for a value that replaces the current values."""
        before = self._origin(value, self._current if self._value else None)
        fields = self._as_map(value, None if before is None else before.unknown)
        self._current = before
        return fields

    def __contains__(self, element: object) -> bool:
        return element in self.value


_CLASSES: Final[Mapping[Any, type[_Objects]]] = {
    LWWMap: _LWWMap,
    LWWRegister: _LWWRegister,
    FWWRegister: _FWWRegister,
    MVRegister: _MVRegister,
}


def is_plain_dicts(value: Any) -> bool:
    """Whether a value is a dict, or a list of dicts, that a CRDT can hold as it is."""
    items = value if isinstance(value, list | tuple) else [value]
    if not items or not all(isinstance(item, dict) for item in items):
        return False
    try:
        identify(value)
    except InvalidValue:
        return False
    return True


def warn_of_unfit_dict(class_name: str) -> None:
    """Warns that a dict was stored where a class is declared, although it cannot be read as that class."""
    warn_once(f"a dict that does not fit {class_name} was stored, and readers that name this class will refuse it")


def can_hold_objects(container: type) -> bool:
    """Whether a class of `ctx.state` may be declared with a dataclass or Pydantic model as its value type."""
    return container in _CLASSES


def holds_objects(state: Any) -> bool:
    """Whether an annotation names a map or register of a dataclass or Pydantic model."""
    if get_origin(state) not in _CLASSES:
        return False
    (of,) = get_args(state)
    kind = get_origin(of) or of
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or is_model(kind))


def object_state(state: Any) -> type[LiveState]:
    """Returns the class of `ctx.state` for an annotation that `holds_objects`.

    Raises:
        DefinitionError: the class of the values has an unsupported field.
    """
    (of,) = get_args(state)
    if upcasters_of(class_of(of)) and not is_event_class(class_of(of)):  # its event handlers may be declared later
        warn_once(f"state: the upcaster of {of.__name__} is only for events, as the values in a CRDT have no version")
    base = _CLASSES[get_origin(state)]
    return type(base.type_name, (base,), {"of": OpaqueType(of)})


def _new_state(state: Any, initial: tuple[Any, ...], named: dict[str, Any]) -> Any:
    """Returns the result of a call such as `LWWMap[Product]({"tea": Product()})`, which a test of a handler makes."""
    state = without_aliases(state)
    if holds_objects(state):
        return object_state(state)(*json_value(initial), **json_value(named))
    return state.__origin__(*initial, **named)


OBJECT_STATES.update(dict.fromkeys(_CLASSES, _new_state))
