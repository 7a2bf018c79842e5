"""Builds message classes from `.proto` files without generated code."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pool, symbol_database
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.proto_files import read_protos


def load(protos: Path) -> dict[str, Any]:
    """Returns the classes by short name. From then on the SDK can decode these messages."""
    pool, found = descriptor_pool.Default(), {}
    for file in read_protos(protos).file:
        try:
            pool.FindFileByName(file.name)  # a file that ships with protobuf
        except KeyError:
            pool.AddSerializedFile(file.SerializeToString())
        for message in file.message_type:
            kind = GetMessageClass(pool.FindMessageTypeByName(f"{file.package}.{message.name}"))
            found[message.name] = symbol_database.Default().RegisterMessage(kind)
    return found
