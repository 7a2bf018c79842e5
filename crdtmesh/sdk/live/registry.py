"""Maps each CRDT type to its live object, the class of `ctx.state` in a handler."""

import functools
import importlib
from typing import Final

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.sdk.names import nearest

LIVE_TYPES: Final[dict[str, str]] = {
    "GSet": "crdtmesh.sdk.live.sets",
    "GCounter": "crdtmesh.sdk.live.counters",
    "ExactCounter": "crdtmesh.sdk.live.counters",
    "MVRegister": "crdtmesh.sdk.live.registers",
    "EWFlag": "crdtmesh.sdk.live.registers",
    "DWFlag": "crdtmesh.sdk.live.registers",
    "RWSet": "crdtmesh.sdk.live.sets",
    "ORMap": "crdtmesh.sdk.live.mixed_maps",
    "RWMap": "crdtmesh.sdk.live.mixed_maps",
    "UWMap": "crdtmesh.sdk.live.mixed_maps",
    "ORMultiMap": "crdtmesh.sdk.live.maps",
    "LWWMap": "crdtmesh.sdk.live.maps",
    "PNCounterMap": "crdtmesh.sdk.live.maps",
    "BoundedCounter": "crdtmesh.sdk.live.counters",
    "FWWRegister": "crdtmesh.sdk.live.registers",
    "JsonDocument": "crdtmesh.sdk.live.json_document",
    "LWWRegister": "crdtmesh.sdk.live.registers",
    "MaxRegister": "crdtmesh.sdk.live.registers",
    "MinRegister": "crdtmesh.sdk.live.registers",
    "ORSet": "crdtmesh.sdk.live.sets",
    "PNCounter": "crdtmesh.sdk.live.counters",
    "Text": "crdtmesh.sdk.live.text",
    "TwoPhaseSet": "crdtmesh.sdk.live.sets",
    "Vote": "crdtmesh.sdk.live.counters",
    "YDocument": "crdtmesh.sdk.live.y_document",
}
"""For each CRDT type, the module that defines its `ctx.state` class, which has the type's name."""


@functools.cache
def live_type(name: str) -> type[LiveState]:
    """Returns the class of `ctx.state` for a CRDT type.

    Raises:
        DefinitionError: the type is unknown. The message suggests the closest known name.
    """
    module = LIVE_TYPES.get(name)
    if name == "Row":
        raise DefinitionError("state: a Row belongs to a table, and has no actor; use client.table, or an LWWMap")
    if module is None:
        raise DefinitionError(f"state: no replicated type {name!r:.64}; {nearest(name, LIVE_TYPES)}")
    found: type[LiveState] = getattr(importlib.import_module(module), name)
    return found
