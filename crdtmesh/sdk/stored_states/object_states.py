"""`ctx.state` of maps and registers whose values are objects, as in `state=LWWMap[Product]`.

An object is stored as a map with the fields of its JSON form, as a client's handle with `of=Product` stores it.
"""

import copy
import dataclasses
import weakref
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, Final, NamedTuple, get_args, get_origin

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.live.base import FixedDict, LiveState, identify
from crdtmesh.sdk.live.keyed import require_text
from crdtmesh.sdk.live.maps import LWWMap
from crdtmesh.sdk.live.registers import FWWRegister, LWWRegister, MVRegister
from crdtmesh.sdk.live.snapshot import OBJECT_STATES, Snapshot
from crdtmesh.sdk.stored_states.opaque import LoadedState, OpaqueType
from crdtmesh.sdk.stored_states.unknown_fields import UnknownFields
from crdtmesh.sdk.values.conversions import json_value
from crdtmesh.sdk.values.object_bytes import with_stored_bytes
from crdtmesh.sdk.values.type_aliases import without_aliases
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import is_model

# The package takes these classes from here, because this module makes `LWWMap[Product]()` hold objects.
__all__ = ["FWWRegister", "LWWMap", "LWWRegister", "MVRegister"]

_REGISTER_KEY: Final = ""


class _Objects(Snapshot[Any]):
    """Converts between objects and stored maps. Each read returns a new object."""

    of: ClassVar[OpaqueType]

    def __init__(self, *initial: Any, **named: Any) -> None:
        super().__init__(*initial, **named)
        self._loaded: dict[int, LoadedState] = {}  # the objects that this turn has read, by identity
        self._sources: dict[int, Any] = {}  # the stored maps of the tracked ones among them

    def commit(self) -> None:
        super().commit()
        self._end_turn()

    def roll_back(self) -> None:
        super().roll_back()
        self._end_turn()

    def _end_turn(self) -> None:
        self._loaded.clear()
        self._sources.clear()

    @payloads.carrying_bytes()
    def _as_object(self, stored: Any) -> LoadedState:
        return self.of.read_record(stored)

    @payloads.carrying_bytes()
    def _as_map(self, value: Any, unknown: UnknownFields | None = None, replaced: Any = None) -> Any:
        """Returns the map to store for an object or a dict. `replaced` is the stored map that it replaces."""
        encoded = payloads.encode_object(value) if isinstance(value, dict) else self.of.encode(value)
        self.of.copy(*encoded, value)  # refuses a value that later turns could not read
        self._check_unstored(value, encoded)
        fields = payloads.decode(*self.of.to_store(value, encoded, unknown or UnknownFields()))
        return with_stored_bytes(fields, self._sources.get(id(value), replaced))

    def _check_unstored(self, value: Any, encoded: tuple[str, bytes]) -> None:
        if self.of.has_unstored and not isinstance(value, dict):
            first, source = self._loaded.get(id(value)), self._sources.get(id(value))
            self.of.check_unstored(
                value,
                lambda: None if source is None else self._as_object(source).value,
                is_same=first is not None and first.known == encoded,
            )


class _Read(NamedTuple):
    key: str
    loaded: LoadedState


class _SecondKey(NamedTuple):
    """Where a new object was put while it was still under the key from which it was read."""

    key: str
    source: _Read
    was_free: bool


class _TrackedObjects(_Objects):
    """Remembers the objects that a turn has read or written, and stores those that it has changed in place.

    Reading an object also stores it if that has generated a default, such as an id.
    """

    def __init__(self, *initial: Any, **named: Any) -> None:
        super().__init__(*initial, **named)
        self._tracked: dict[str, LoadedState] = {}
        self._reads: dict[int, _Read] = {}  # the latest read of each object, by identity
        self._second_keys: dict[str, _SecondKey] = {}  # by the first key

    @property
    def pending(self) -> list[Operation]:
        if self._tracked:
            self._store_changes()
        return self._operations

    @payloads.carrying_bytes()
    def _store_changes(self) -> None:
        for key, loaded in list(self._tracked.items()):
            if not self._holds(key):
                continue
            if loaded.is_generated or self.of.encode(loaded.value) != loaded.known:
                self._place(key, loaded.value, loaded)
            else:
                self._check_unchanged(key, loaded)

    def _check_unchanged(self, key: str, loaded: LoadedState) -> None:
        self.of.check_unchanged(loaded, lambda: self._as_object(self._stored_at(key)).value)
        self._check_unstored(loaded.value, loaded.known)

    def _end_turn(self) -> None:
        super()._end_turn()
        self._tracked.clear()
        self._reads.clear()
        self._second_keys.clear()

    def _read(self, key: str, stored: Any) -> Any:
        if key not in self._tracked:
            first = self._tracked[key] = self._as_object(stored)
            self._loaded[id(first.value)] = first
            self._sources[id(first.value)] = stored
        loaded = self._tracked[key]
        self._reads[id(loaded.value)] = _Read(key, loaded)
        return loaded.value

    def _current(self, key: str) -> LoadedState | None:
        return self._tracked.get(key) if self._holds(key) else None

    def _is_at(self, key: str, value: Any) -> bool:
        return (current := self._current(key)) is not None and current.value is value

    def _write(self, key: str, value: Any) -> None:
        """Stores an object. One that moves takes its unknown fields along; any other gets those that it replaces."""
        replaced, read = self._current(key), self._reads.get(id(value))
        if self._is_at(key, value):
            self._place(key, value, replaced)
        elif read is None:
            self._place(key, value, replaced)
            self._second_keys.pop(key, None)
            if replaced is not None and id(replaced.value) not in self._loaded:
                self._reads.pop(id(replaced.value), None)  # it has passed on the fields that it had inherited
        elif id(value) in self._loaded or not self._is_at(read.key, value):
            self._place(key, value, read.loaded)
            self._complete_moves(key)
        else:  # a new object has two keys, and has moved only if it leaves the first
            self._place(key, value, replaced)
            self._second_keys[read.key] = _SecondKey(key, read, was_free=replaced is None)

    def _complete_moves(self, key: str) -> None:
        """Lets the fields follow the new object that has left a key, as in a swap, and so on in a rotation."""
        while (second := self._second_keys.pop(key, None)) and self._is_at(second.key, second.source.loaded.value):
            key = second.key
            self._place(key, second.source.loaded.value, second.source.loaded)

    @payloads.carrying_bytes()
    def _place(self, key: str, value: Any, source: LoadedState | None) -> None:
        unknown = UnknownFields() if source is None else source.unknown
        self._store(key, self._as_map(value, unknown, self._stored_at(key)))
        if isinstance(value, dict):
            self._tracked.pop(key, None)  # the next read makes an object of it
        else:
            self._tracked[key] = LoadedState(value, self.of.encode(value), unknown)

    def _holds(self, key: str) -> bool:
        raise NotImplementedError

    def _stored_at(self, key: str) -> Any:
        raise NotImplementedError

    def _store(self, key: str, fields: Any) -> None:
        raise NotImplementedError


class _LWWMap(_TrackedObjects, LWWMap[Any]):
    @property
    def value(self) -> dict[str, Any]:
        return FixedDict({key: self[key] for key in self._value})

    def put(self, key: str, value: Any) -> None:
        self._write(key, value)

    def remove(self, key: str) -> None:
        super().remove(key)
        if key in self._second_keys and self._second_keys[key].was_free:
            self._complete_moves(key)
        self._second_keys.pop(key, None)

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

    def _stored_at(self, key: str) -> Any:
        return self._value.get(key)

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

    def _stored_at(self, key: str) -> Any:
        return self._value

    def _store(self, key: str, fields: Any) -> None:
        super().set(fields)


class _FWWRegister(_Objects, FWWRegister[Any]):
    @property
    def value(self) -> Any:
        stored = super().value
        return None if stored is None else self._as_object(stored).value

    def set(self, value: Any) -> None:
        super().set(self._as_map(value))


class _MVRegister(_Objects, MVRegister[Any]):
    _current: LoadedState | None = None  # the register's only value, if this turn has read it

    def _end_turn(self) -> None:
        super()._end_turn()
        self._current = None

    @property
    def value(self) -> tuple[Any, ...]:
        found = [self._as_object(stored) for stored in self._value.values()]
        self._current = found[0] if len(found) == 1 else None
        if len(found) == 1 and found[0].is_generated:  # a write would replace concurrent values
            super().set(self._as_map(found[0].value, found[0].unknown, *self._value.values()))
        if any(loaded.unknown.paths for loaded in found):
            return tuple(map(self._lend, found))
        return tuple(loaded.value for loaded in found)

    def _lend(self, loaded: LoadedState) -> Any:
        """Returns an object whose unknown fields are remembered only while the handler holds it."""
        value = copy.copy(loaded.value)  # the unknown fields refer to the original, and would keep it alive
        try:
            weakref.finalize(value, self._loaded.pop, id(value), None)
        except TypeError:  # a class with slots has no weak references, so its reads stay until the turn ends
            value = loaded.value
        self._loaded[id(value)] = loaded
        return value

    def set(self, value: Any) -> None:
        super().set(self._replacement(value))

    def resolve(self, choose: Callable[[tuple[Any, ...]], Any]) -> None:
        super().resolve(lambda values: self._replacement(choose(values)))

    def _replacement(self, value: Any) -> Any:
        """Returns the map to store for a value that replaces the current values."""
        before = self._loaded.get(id(value), self._current if self._value else None)
        replaced = next(iter(self._value.values()), None)
        fields = self._as_map(value, None if before is None else before.unknown, replaced)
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
    base = _CLASSES[get_origin(state)]
    return type(base.type_name, (base,), {"of": OpaqueType(of)})


def _new_state(state: Any, initial: tuple[Any, ...], named: dict[str, Any]) -> Any:
    """Returns the result of a call such as `LWWMap[Product]({"tea": Product()})`, which a test of a handler makes."""
    state = without_aliases(state)
    if holds_objects(state):
        with payloads.carrying_bytes():
            initial, named = json_value(initial), json_value(named)
        return object_state(state)(*initial, **named)
    return state.__origin__(*initial, **named)


OBJECT_STATES.update(dict.fromkeys(_CLASSES, _new_state))
