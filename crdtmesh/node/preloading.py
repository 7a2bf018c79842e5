"""Imports the modules that the cores would otherwise import at their first use.

They do so to keep the start of commands and clients short. In a node, such an import would fail in the middle of an
update if no file descriptor is free at that moment.
"""

import contextlib
import importlib
from typing import Final

from crdtmesh.crdts import registry

_PROTOBUF: Final = (
    *("any_pb2", "duration_pb2", "empty_pb2", "struct_pb2", "timestamp_pb2", "wrappers_pb2"),
    *("message", "symbol_database"),
)
_MODULES: Final = ("cronsim", "crdtmesh.common.zone_rules", *(f"google.protobuf.{name}" for name in _PROTOBUF))


def preload() -> None:
    """Imports all data types, and the libraries that the cores use."""
    for name in registry.names():
        registry.get(name)
    for name in _MODULES:
        importlib.import_module(name)
    with contextlib.suppress(ImportError):  # it needs the extra `text`, which an update of a text then asks for
        importlib.import_module("crdtmesh.crdts.yjs.library.sequence")
