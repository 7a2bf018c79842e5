"""Lists the tables and the streams of a system, as the commands and the JSON API show them."""

from typing import Any

from crdtmesh.sdk.transport.messages import message_of
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire.gen.crdtmesh.v1.state_pb2 import ListTablesRequest
from crdtmesh.wire.gen.crdtmesh.v1.streams_pb2 import ListStreamsRequest


async def tables_of(unary: Unary, system: str) -> list[dict[str, Any]]:
    """Returns the name, the number of rows and the key field of each table."""
    response = await unary("State.Tables", message_of(ListTablesRequest, system=system), None)
    return [{"name": each.name, "rows": each.rows, "key_field": each.key_field} for each in response.tables]


async def streams_of(unary: Unary, system: str) -> list[dict[str, Any]]:
    """Returns the name, the number of records and the stored size of each stream."""
    response = await unary("Streams.List", message_of(ListStreamsRequest, system=system), None)
    return [{"name": each.name, "records": each.records, "bytes": each.bytes} for each in response.streams]
