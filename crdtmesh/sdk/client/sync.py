# ruff: noqa: ASYNC109 - the timeout is sent to the node as a deadline
"""`Client.sync`, and its error."""

from crdtmesh.common.durations import Duration
from crdtmesh.sdk.client.cluster import Member
from crdtmesh.sdk.errors import CallTimeout
from crdtmesh.sdk.transport.messages import read
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2


class MembersMissing(CallTimeout):
    """`Client.sync` has timed out, so the node may lack writes.

    Attributes:
        missing: the members whose writes may be missing. It is empty if the node is still looking for its cluster.
    """

    missing: tuple[Member, ...] = ()


async def sync(unary: Unary, timeout: Duration | None) -> None:
    """Waits until the node has every member's earlier writes, or raises `MembersMissing`."""
    response = await unary("Cluster.Sync", cluster_pb2.SyncRequest(), timeout)
    if not response.complete:
        error = MembersMissing(response.problem, outcome="not_applied")
        error.missing = missing_in(response)
        raise error


def missing_in(response: cluster_pb2.SyncResponse) -> tuple[Member, ...]:
    """Returns the members that a response names as missing."""
    return tuple(read(Member, member) for member in response.missing)
