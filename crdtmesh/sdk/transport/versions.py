"""Recognizes nodes that lack the features of version 0.3.0, and would ignore their options without an error."""

from __future__ import annotations

from typing import Any, Final

from crdtmesh.sdk.transport.cancellation import kept_cancellation
from crdtmesh.sdk.transport.grpc_timeouts import grpc_timeout
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, cluster_pb2_grpc

_TIMEOUT_S: Final = 10.0


def is_older(status: cluster_pb2.StatusResponse) -> bool:
    """Whether the node that sent this status is older than 0.3.0."""
    return status.version.startswith(("0.1.", "0.2."))


async def is_node_older(channel: Any) -> bool:
    """Asks a node whether it is older than 0.3.0. Raises `grpc.RpcError` if it does not answer."""
    return is_older(await status_of(channel))


async def status_of(channel: Any) -> cluster_pb2.StatusResponse:
    """Asks a node for its status. Raises `grpc.RpcError` if it does not answer."""
    request_status = cluster_pb2_grpc.ClusterStub(channel).Status
    with kept_cancellation():
        status: cluster_pb2.StatusResponse = await request_status(
            cluster_pb2.StatusRequest(), timeout=grpc_timeout(channel, _TIMEOUT_S)
        )
    return status
