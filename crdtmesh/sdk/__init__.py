"""The SDK for Python: actor definitions, live state, the host and the client. It talks to a node by gRPC only.

    from crdtmesh.sdk import Client, Context, ORSet, System, action

This module stays light: a name's module is imported when the name is first used, and gRPC only by `Client` and `Host`.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from crdtmesh.crdts.core.operations import Operation
    from crdtmesh.sdk.actors.applies import applies
    from crdtmesh.sdk.actors.context import Context
    from crdtmesh.sdk.actors.decorators import action, follows, listens, timer
    from crdtmesh.sdk.actors.status_error import StatusError
    from crdtmesh.sdk.actors.system import System
    from crdtmesh.sdk.client.client import Client
    from crdtmesh.sdk.entries.swaps import Swapped
    from crdtmesh.sdk.errors import CallError, Refused, SdkError
    from crdtmesh.sdk.host.host import Host
    from crdtmesh.sdk.live.counters import BoundedCounter, ExactCounter, GCounter, PNCounter, Vote
    from crdtmesh.sdk.live.json_document import JsonDocument, JsonList, JsonObject
    from crdtmesh.sdk.live.maps import LWWMap, ORMultiMap, PNCounterMap
    from crdtmesh.sdk.live.mixed_maps import ORMap, RWMap, UWMap
    from crdtmesh.sdk.live.registers import (
        DWFlag,
        EWFlag,
        FWWRegister,
        LWWRegister,
        MaxRegister,
        MinRegister,
        MVRegister,
    )
    from crdtmesh.sdk.live.sets import GSet, ORSet, RWSet, TwoPhaseSet
    from crdtmesh.sdk.live.text import Text
    from crdtmesh.sdk.live.y_document import YDocument
    from crdtmesh.sdk.state import EntryUpdate, Session
    from crdtmesh.sdk.transport.refs import ActorRef

__all__ = [
    "ActorRef",
    "BoundedCounter",
    "CallError",
    "Client",
    "Context",
    "DWFlag",
    "EWFlag",
    "EntryUpdate",
    "ExactCounter",
    "FWWRegister",
    "GCounter",
    "GSet",
    "Host",
    "JsonDocument",
    "JsonList",
    "JsonObject",
    "LWWMap",
    "LWWRegister",
    "MVRegister",
    "MaxRegister",
    "MinRegister",
    "ORMap",
    "ORMultiMap",
    "ORSet",
    "Operation",
    "PNCounter",
    "PNCounterMap",
    "RWMap",
    "RWSet",
    "Refused",
    "SdkError",
    "Session",
    "StatusError",
    "Swapped",
    "System",
    "Text",
    "TwoPhaseSet",
    "UWMap",
    "Vote",
    "YDocument",
    "action",
    "applies",
    "follows",
    "listens",
    "timer",
]

_MODULES: Final = {
    "PNCounterMap": "live.maps",
    "LWWMap": "live.maps",
    "ORMap": "live.mixed_maps",
    "ORMultiMap": "live.maps",
    "RWMap": "live.mixed_maps",
    "UWMap": "live.mixed_maps",
    "RWSet": "live.sets",
    "DWFlag": "live.registers",
    "EWFlag": "live.registers",
    "MVRegister": "live.registers",
    "ExactCounter": "live.counters",
    "GCounter": "live.counters",
    "GSet": "live.sets",
    "BoundedCounter": "live.counters",
    "CallError": "errors",
    "Client": "client.client",
    "Context": "actors.context",
    "FWWRegister": "live.registers",
    "Host": "host.host",
    "JsonDocument": "live.json_document",
    "JsonList": "live.json_document",
    "JsonObject": "live.json_document",
    "LWWRegister": "live.registers",
    "MaxRegister": "live.registers",
    "MinRegister": "live.registers",
    "ORSet": "live.sets",
    "PNCounter": "live.counters",
    "Refused": "errors",
    "SdkError": "errors",
    "System": "actors.system",
    "Text": "live.text",
    "TwoPhaseSet": "live.sets",
    "Vote": "live.counters",
    "YDocument": "live.y_document",
    "action": "actors.decorators",
    "applies": "actors.applies",
    "follows": "actors.decorators",
    "listens": "actors.decorators",
    "timer": "actors.decorators",
    "ActorRef": "actors.context",
    "EntryUpdate": "state",
    "Session": "state",
    "StatusError": "actors.status_error",
    "Swapped": "entries.swaps",
    "Operation": "live.base",
}


if not TYPE_CHECKING:  # which would take every misspelt name for one that is there

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_MODULES[name]}"), name)


def __dir__() -> list[str]:
    return sorted(__all__)
