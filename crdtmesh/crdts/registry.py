"""The registry of data types by name, shared by wire adapters, nodes and the tests of the CRDT laws.

A type's module is imported on the first lookup of its name. This avoids an import cycle with the maps, which look up
the types of their entries here.
"""

import importlib
from typing import Any, Final, cast

from crdtmesh.crdts.core.base import DataType
from crdtmesh.crdts.core.operations import nearest
from crdtmesh.crdts.errors import UnknownType

AnyType = DataType[Any]
"""A data type with any store type."""

_BUILT_IN: Final[dict[str, tuple[str, str]]] = {
    "BoundedCounter": ("counters.counter_bounded", "BOUNDED_COUNTER"),
    "DWFlag": ("flags.flag_dw", "DW_FLAG"),
    "EWFlag": ("flags.flag_ew", "EW_FLAG"),
    "ExactCounter": ("counters.counter_exact", "EXACT_COUNTER"),
    "FWWRegister": ("registers.register_fww", "FWW_REGISTER"),
    "GCounter": ("counters.counter_g", "G_COUNTER"),
    "GSet": ("sets.set_g", "G_SET"),
    "JsonDocument": ("json.json_document", "JSON_DOCUMENT"),
    "LWWMap": ("maps.map_lww", "LWW_MAP"),
    "LWWRegister": ("registers.register_lww", "LWW_REGISTER"),
    "MVRegister": ("registers.register_mv", "MV_REGISTER"),
    "MaxRegister": ("registers.register_max", "MAX_REGISTER"),
    "MinRegister": ("registers.register_min", "MIN_REGISTER"),
    "ORMap": ("maps.map_or", "OR_MAP"),
    "ORMultiMap": ("maps.multimap", "OR_MULTI_MAP"),
    "ORSet": ("sets.set_aw", "OR_SET"),
    "PNCounter": ("counters.counter_pn", "PN_COUNTER"),
    "PNCounterMap": ("maps.map_counter", "PN_COUNTER_MAP"),
    "RWMap": ("maps.map_rw", "RW_MAP"),
    "RWSet": ("sets.set_rw", "RW_SET"),
    "Row": ("maps.row", "ROW"),
    "Text": ("yjs.text", "TEXT"),
    "TwoPhaseSet": ("sets.set_2p", "TWO_PHASE_SET"),
    "UWMap": ("maps.map_uw", "UW_MAP"),
    "Vote": ("flags.vote", "VOTE"),
}
"""Maps a type name to its module in this package and the name of its instance there.

These types are part of the codec's format, so every node that reads the format knows them. `Row` came later, but
it is written only after the upgrade gate has latched, so no older node meets it.
"""

_ADDED: Final[dict[str, tuple[str, str]]] = {
    "YDocument": ("yjs.y_document", "Y_DOCUMENT"),
}
"""Types that were added after the format was released.

Until the format changes they are written sealed (see `sealed`), like the types that other packages register. An older
node can therefore store and replicate them.
"""

_MODULES: Final = {**_BUILT_IN, **_ADDED}

_LOADED: Final[dict[str, AnyType]] = {}


def register(data_type: AnyType) -> None:
    """Add a data type; packages with types of their own call this when they are imported.

    Raises:
        ValueError: another type of this name is registered.
    """
    name = data_type.name
    if _LOADED.setdefault(name, get(name) if name in _MODULES else data_type) is not data_type:
        raise ValueError(f"a data type {name!r} is already registered")


def get(name: str) -> AnyType:
    """Returns the data type with this name.

    Raises:
        UnknownType: there is no such type. The message suggests the closest name.
    """
    data_type = _LOADED.get(name)
    if data_type is None:
        if name not in _MODULES:
            raise UnknownType(f"no data type {name!r:.64}{nearest(name, dict.fromkeys(names()))}")
        module, instance = _MODULES[name]
        data_type = cast("AnyType", getattr(importlib.import_module(f"crdtmesh.crdts.{module}"), instance))
        _LOADED[name] = data_type
    return data_type


def is_built_in(name: str) -> bool:
    """Whether every node that reads this format knows the type."""
    return name in _BUILT_IN


def built_in(name: str) -> str:
    """Returns `name` after checking that it is the name of a registered data type.

    Raises:
        ValueError: no data type has this name.
    """
    if name not in names():
        raise ValueError(f"expected one of {', '.join(names())}, got {name!r:.64}")
    return name


def names() -> tuple[str, ...]:
    """The names of all registered types, sorted."""
    return tuple(sorted({*_MODULES, *_LOADED}))
