"""Fetches the message types of users' `.proto` files from a node, by gRPC reflection."""

from typing import Any

lazy import grpc.aio
lazy from google.protobuf.descriptor_pb2 import FileDescriptorProto
lazy from google.protobuf.descriptor_pool import DescriptorPool
lazy from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest
lazy from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.errors import CallError, NotConnected
lazy from crdtmesh.sdk.transport.connection import open_channel
lazy from crdtmesh.sdk.transport.unary import call_error


async def types_for(client: Client, type_url: str) -> DescriptorPool | None:
    """Returns a pool with a message type, such as `type.googleapis.com/shop.Order`, and the types of its fields.

    Returns None if the node doesn't know the type, or the request fails.
    """
    try:
        return await request_types(client, type_url)
    except CallError:
        return None


async def request_types(client: Client, type_url: str) -> DescriptorPool | None:
    """Like `types_for`, but raises `CallError` if the request fails."""
    request = ServerReflectionRequest(file_containing_symbol=type_url.rpartition("/")[2])
    if not client.address:
        raise NotConnected("the client is not connected to a node", outcome="not_applied")
    try:
        async with await open_channel(client.address, timeout_s=client.timeout) as channel:
            call = ServerReflectionStub(channel).ServerReflectionInfo(iter([request]), timeout=client.timeout)
            response = await anext(aiter(call), None)
    except grpc.aio.AioRpcError as error:
        raise call_error(error) from None
    except ValueError:  # the client's address is not a gRPC target
        return None
    if response is None or not response.HasField("file_descriptor_response"):
        return None
    files = [FileDescriptorProto.FromString(data) for data in response.file_descriptor_response.file_descriptor_proto]
    by_name = {file.name: file for file in files}
    pool = DescriptorPool()
    _add(pool, files[0], by_name)
    return pool


def _add(pool: Any, file: Any, by_name: dict[str, Any]) -> None:
    """Adds a file after those that it imports, as a pool requires."""
    for name in file.dependency:
        if name in by_name:
            _add(pool, by_name[name], by_name)
    by_name.pop(file.name, None)
    pool.AddSerializedFile(file.SerializeToString())
