"""Lists the tables and the streams of a system, as the commands and the JSON API show them."""

import json
from typing import Any

from crdtmesh.common.row_schemas import Schema
from crdtmesh.crdts.maps.row import ROW_TYPE
from crdtmesh.sdk.transport.messages import message_of
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import ListActorsRequest
from crdtmesh.wire.gen.crdtmesh.v1.state_pb2 import ListTablesRequest
from crdtmesh.wire.gen.crdtmesh.v1.streams_pb2 import ListStreamsRequest


async def tables_of(unary: Unary, system: str) -> list[dict[str, Any]]:
    """Returns the name, the number of rows and the key field of each table."""
    response = await unary("State.Tables", message_of(ListTablesRequest, system=system), None)
    return [{"name": each.name, "rows": each.rows, "key_field": each.key_field} for each in response.tables]


async def declarations_of(unary: Unary, system: str) -> dict[str, dict[str, Schema]]:
    """Returns the JSON Schema of each field that a writer has declared, by table."""
    found = await unary("Actors.List", message_of(ListActorsRequest, system=system, no_wait=True), None)
    texts = {each.id.name: each.state_formats[0] for each in found.stored if each.state_type == ROW_TYPE}
    return {table: json.loads(text)["schema"]["properties"] for table, text in texts.items()}


async def streams_of(unary: Unary, system: str) -> list[dict[str, Any]]:
    """Returns the name, the number of records and the stored size of each stream."""
    response = await unary("Streams.List", message_of(ListStreamsRequest, system=system), None)
    return [{"name": each.name, "records": each.records, "bytes": each.bytes} for each in response.streams]
