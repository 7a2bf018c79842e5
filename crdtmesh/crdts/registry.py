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
"""A data type whose shape of store is its own business."""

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
    "Text": ("yjs.text", "TEXT"),
    "TwoPhaseSet": ("sets.set_2p", "TWO_PHASE_SET"),
    "UWMap": ("maps.map_uw", "UW_MAP"),
    "Vote": ("flags.vote", "VOTE"),
}
"""Name to the module in this package that has the type, and the type's only instance there.

These are the types of the codec's format, which all that read it know."""

_ADDED: Final[dict[str, tuple[str, str]]] = {
    "YDocument": ("yjs.y_document", "Y_DOCUMENT"),
}
"""Types that were added after a release: written sealed (`sealed`), as those are that packages register, until the
format changes. So a node that does not know them keeps them and passes them on."""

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
    """The data type of a name.

    Raises:
        UnknownType: with the nearest known name.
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
    """The name, if it is that of a data type.

    Raises:
        ValueError: it is none.
    """
    if name not in names():
        raise ValueError(f"expected one of {', '.join(names())}, got {name!r:.64}")
    return name


def names() -> tuple[str, ...]:
    """The names of all registered types, sorted."""
    return tuple(sorted({*_MODULES, *_LOADED}))
