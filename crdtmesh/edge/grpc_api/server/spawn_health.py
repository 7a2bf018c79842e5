"""Spawn's `HealthCheckActor` service, which the node serves itself in addition to gRPC's health service."""

from __future__ import annotations

from typing import Any, Final

import grpc

from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.wire.gen.spawn.actors import healthcheck_pb2, healthcheck_pb2_grpc

SERVICE_NAME: Final = "spawn.actors.healthcheck.HealthCheckActor"


class SpawnHealth(healthcheck_pb2_grpc.HealthCheckActorServicer):
    """Spawn's health checks.

    Attributes:
        is_serving: whether the node accepts calls.
    """

    def __init__(self) -> None:
        self.is_serving = False

    async def Liveness(  # noqa: N802 - the name is the protocol's
        self, request: Any, context: Context
    ) -> healthcheck_pb2.HealthCheckReply:
        """Succeeds while the node is running."""
        return _ok("the node runs")

    async def Readiness(  # noqa: N802
        self, request: Any, context: Context
    ) -> healthcheck_pb2.HealthCheckReply:
        """Succeeds while the node accepts calls."""
        if not self.is_serving:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "the node is shutting down")
        return _ok("the node accepts calls")


def _ok(details: str) -> healthcheck_pb2.HealthCheckReply:
    reply = healthcheck_pb2.HealthCheckReply()
    reply.status.status, reply.status.details = "OK", details
    reply.status.updated_at.GetCurrentTime()
    return reply
