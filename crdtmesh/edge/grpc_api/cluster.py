"""The service `Cluster`: the mesh as this node sees it."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Protocol

from crdtmesh.crdts.core.values import decode
from crdtmesh.edge.access import CALLER_ROLE, current
from crdtmesh.edge.closed_listings import hide_in_status
from crdtmesh.edge.grpc_api.calls.context import Context, timeout_ms_of
from crdtmesh.edge.grpc_api.calls.failures import Failed, answering
from crdtmesh.edge.grpc_api.entry_changes import ChangesView, changes_to_proto
from crdtmesh.edge.private_entries import refuse_private
from crdtmesh.engine.catch_up import WAIT_MS
from crdtmesh.identity.errors import IdentityError
from crdtmesh.replication.outputs import EntryKey, Explanation, Intervals
from crdtmesh.runtime.errors import ErrorCode, RuntimeRefusal
from crdtmesh.runtime.standing.rules import Basis
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, cluster_pb2_grpc, state_pb2


class MemberAlive(RuntimeRefusal):
    """The member is still alive, so it can only be removed by force. Nothing was changed."""


class MajorityMissing(RuntimeRefusal):
    """Too few voters are reachable to remove a voter or to free stock. Nothing was changed."""


class WritesUnsent(RuntimeRefusal):
    """The node has writes that no other member is known to have, so it can only leave by force."""


class ReclaimBusy(RuntimeRefusal):
    """Another member has claimed the stranded rights, so only that member can free them."""


class TypeUnclear(RuntimeRefusal):
    """The request names no type, and the key has either no entry or entries of several types."""


class PeerSilent(RuntimeRefusal):
    """The peer has no link to this node, or did not respond in time."""

    code = ErrorCode.TIMEOUT


class ClusterView(Protocol):
    """The node's view of itself and of other nodes."""

    @property
    def name(self) -> str:
        """Name of this node."""

    def members(self) -> Sequence[cluster_pb2.Member]:
        """The membership table, this node included."""

    async def status(self, *, digests: bool) -> cluster_pb2.StatusResponse:
        """Returns the node's health, peers and lags. Computing digests costs O(entries)."""

    async def catch_up(self, basis: Basis, timeout_ms: int) -> None:
        """Waits for what a returning node has missed. A joining node does not wait, because its source may be gone.

        Raises:
            CopyIsBehind: the wait has timed out.
        """

    async def sync(self, token: str, wait_ms: int) -> cluster_pb2.SyncResponse:
        """Waits for at most `wait_ms` until this node has every member's earlier writes.

        Raises:
            CommitLost: this node's disk failed.
        """

    async def remove_member(self, name: str, *, is_forced: bool = False) -> Sequence[str]:
        """Removes a node that is gone from the voter lists. Returns the systems whose lists contained it.

        Raises:
            MemberAlive, MajorityMissing: the node is alive, or no majority is reachable. Never raised if forced.
            CommitLost: this node's disk failed.
        """

    async def revoke(self, request: cluster_pb2.RevokeRequest) -> cluster_pb2.RevokeResponse:
        """Applies signed revocation records, sends them to all members, and reports which have not confirmed.

        Raises:
            IdentityError: the request is malformed, or the node has no certificate. Nothing was changed.
        """

    async def reclaim(self, request: cluster_pb2.ReclaimRequest) -> cluster_pb2.ReclaimResponse:
        """Frees the bounded-counter rights of members that were removed, replaced or restored.

        Raises:
            MajorityMissing, ReclaimBusy: no counter was changed.
            Failed: the outcome is unknown, and the request can be repeated.
            CommitLost: this node's disk failed.
        """

    async def explain(self, key: EntryKey, peer: str) -> tuple[Explanation, Explanation | None]:
        """Explains an entry on this node and, if one is named, on a peer. The type is optional if it is unique.

        Raises:
            TypeUnclear: no type is named, and the key does not have exactly one entry.
            PeerSilent: the peer has no link, or did not respond in time.
            CommitLost: this node's disk failed.
        """

    def writer_names(self) -> Mapping[bytes, str]:
        """Returns node names by replica id."""

    async def changes(self, key: EntryKey, count: int) -> ChangesView:
        """Returns up to `count` recent changes of an entry; 0 selects the default count.

        Raises:
            TypeUnclear: no type is named, and the key does not have exactly one entry.
            CommitLost: this node's disk failed.
        """

    async def leave(self, *, is_forced: bool = False) -> None:
        """Announces that this node leaves the mesh. The node stops afterwards.

        Raises:
            WritesUnsent: the node remains a member. Never raised if forced.
        """


@answering
class ClusterServicer(cluster_pb2_grpc.ClusterServicer):
    """The `Cluster` service: reports on the mesh, and removes members.

    Args:
        node: completes when the node has joined and is serving. Until then some of its components do not exist.
    """

    def __init__(self, node: asyncio.Future[ClusterView]) -> None:
        self._whole = node
        self._leaving: asyncio.Task[None] | None = None

    async def Members(  # noqa: N802 - the name is the protocol's
        self, request: cluster_pb2.MembersRequest, context: Context
    ) -> cluster_pb2.MembersResponse:
        """Returns the membership table. A `caller` gets one row with only this node's version."""
        node = await self._node(context)
        members = node.members()
        if current().role == CALLER_ROLE:
            members = [cluster_pb2.Member(version=each.version) for each in members if each.name == node.name]
        return cluster_pb2.MembersResponse(members=members)

    async def Status(  # noqa: N802
        self, request: cluster_pb2.StatusRequest, context: Context
    ) -> cluster_pb2.StatusResponse:
        """Returns this node's health."""
        status = await (await self._node(context)).status(digests=request.digests)
        hide_in_status(status)
        return status

    async def Sync(self, request: cluster_pb2.SyncRequest, context: Context) -> cluster_pb2.SyncResponse:  # noqa: N802
        """Waits for every member's earlier writes."""
        node = await self._node(context)
        limits_ms = filter(None, (request.wait_ms, timeout_ms_of(context)))
        return await node.sync(request.token, min(limits_ms, default=WAIT_MS))

    async def RemoveMember(  # noqa: N802
        self, request: cluster_pb2.RemoveMemberRequest, context: Context
    ) -> cluster_pb2.RemoveMemberResponse:
        """Removes a node that is gone from the voter lists."""
        node = await self._node(context)
        if not request.force:
            await node.catch_up(Basis.DIRECTORY, timeout_ms_of(context))
        return cluster_pb2.RemoveMemberResponse(systems=await node.remove_member(request.name, is_forced=request.force))

    async def Revoke(  # noqa: N802
        self, request: cluster_pb2.RevokeRequest, context: Context
    ) -> cluster_pb2.RevokeResponse:
        """Applies and spreads signed revocation records."""
        try:
            return await (await self._node(context)).revoke(request)
        except IdentityError as error:
            raise Failed(ErrorCode.INVALID_REQUEST, str(error)) from None

    async def Reclaim(  # noqa: N802
        self, request: cluster_pb2.ReclaimRequest, context: Context
    ) -> cluster_pb2.ReclaimResponse:
        """Frees stranded rights of bounded counters."""
        node = await self._node(context)
        await node.catch_up(Basis.QUEUES, timeout_ms_of(context))
        return await node.reclaim(request)

    async def Explain(  # noqa: N802
        self, request: cluster_pb2.ExplainRequest, context: Context
    ) -> cluster_pb2.ExplainResponse:
        """Explains one entry: its value and its writers."""
        key = request.key
        refuse_private(key.system, key.key)
        node = await self._node(context)
        found, theirs = await node.explain(EntryKey(key.system, key.key, key.type), request.peer)
        names = {**node.writer_names(), found.own_replica_id: node.name}
        if theirs is not None:
            names[theirs.own_replica_id] = request.peer
        response = _explanation_to_proto(found, node.name, names)
        if theirs is not None:
            response.peer.CopyFrom(_explanation_to_proto(theirs, request.peer, names))
        return response

    async def Changes(  # noqa: N802
        self, request: cluster_pb2.ChangesRequest, context: Context
    ) -> cluster_pb2.ChangesResponse:
        """Returns the recent changes of one entry."""
        key = request.key
        refuse_private(key.system, key.key)
        node = await self._node(context)
        return changes_to_proto(await node.changes(EntryKey(key.system, key.key, key.type), request.limit))

    async def Leave(  # noqa: N802
        self, request: cluster_pb2.LeaveRequest, context: Context
    ) -> cluster_pb2.LeaveResponse:
        """Leaves the mesh, and responds once that is announced. Leaving continues if the caller stops waiting."""
        node = await self._node(context)
        if request.force and self._leaving is not None:
            await asyncio.wait([self._leaving])  # its refusal is no answer to this request
        if self._leaving is None or (self._leaving.done() and self._leaving.exception()):
            self._leaving = asyncio.create_task(node.leave(is_forced=request.force), name="leave")
        await asyncio.shield(self._leaving)
        return cluster_pb2.LeaveResponse()

    async def _node(self, context: Context) -> ClusterView:
        return await started(self._whole, context)


async def started(whole: asyncio.Future[ClusterView], context: Context) -> ClusterView:
    """Waits up to the caller's timeout for the node to finish starting, because scripts query a new node at once."""
    if whole.done():
        return whole.result()
    try:
        async with asyncio.timeout(timeout_ms_of(context) / 1000 or None):
            return await asyncio.shield(whole)
    except TimeoutError:
        message = "the node is starting, and waits until its actors are imported; ask again later"
        raise Failed(ErrorCode.LIMIT_REACHED, message) from None


def _explanation_to_proto(found: Explanation, node: str, names: Mapping[bytes, str]) -> cluster_pb2.ExplainResponse:
    key = found.key
    response = cluster_pb2.ExplainResponse(
        key=state_pb2.StateKey(system=key.system, key=key.key, type=key.type_name),
        shard=found.shard,
        found=found.found,
        version=found.version,
        size_bytes=found.size_bytes,
        fingerprint=found.fingerprint.hex(),
        node=node,
        writers=[
            cluster_pb2.EntryWriter(
                replica_id=writer.replica_id.hex(),
                node=names.get(writer.replica_id, ""),
                live=_intervals(writer.live),
                live_count=writer.live_count,
                last=writer.last,
                applied=_intervals(writer.applied),
                known=_intervals(writer.known),
                low=writer.low,
            )
            for writer in found.writers
        ],
        writes=[
            cluster_pb2.EntryWrite(
                part=write.part,
                node=names.get(write.replica_id, ""),
                at_ms=write.at_ms,
                value=None if write.data is None else values.data_from_plain(decode(write.data), is_read=True),
                is_read=write.is_read,
            )
            for write in found.writes
        ],
    )
    if found.found and found.value is not None:
        response.value.CopyFrom(values.value_from_plain(key.type_name, found.value))
    return response


def _intervals(intervals: Intervals) -> list[cluster_pb2.DotInterval]:
    return [cluster_pb2.DotInterval(first=first, last=last) for first, last in intervals]
