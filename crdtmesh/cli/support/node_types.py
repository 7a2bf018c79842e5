"""Fetches the message types of users' `.proto` files from a node, by gRPC reflection."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from google.protobuf.descriptor_pool import DescriptorPool

    from crdtmesh.sdk.client.client import Client


async def types_for(client: Client, type_url: str) -> DescriptorPool | None:
    """Returns a pool with a message type, such as `type.googleapis.com/shop.Order`, and the types of its fields.

    Returns None if the node doesn't know the type, or the request fails.
    """
    import grpc
    from google.protobuf.descriptor_pb2 import FileDescriptorProto
    from google.protobuf.descriptor_pool import DescriptorPool
    from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest
    from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

    from crdtmesh.sdk.errors import CallError
    from crdtmesh.sdk.transport.connection import open_channel

    request = ServerReflectionRequest(file_containing_symbol=type_url.rpartition("/")[2])
    try:
        channel = await open_channel(client.address or "", timeout_s=client.timeout)
        async with channel:
            response = await anext(aiter(ServerReflectionStub(channel).ServerReflectionInfo(iter([request]))), None)
    except (CallError, ValueError, grpc.RpcError):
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
