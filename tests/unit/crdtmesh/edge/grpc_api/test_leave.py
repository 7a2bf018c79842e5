"""Requests to a node that is still starting, and a leave that outlasts its caller's timeout."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from crdtmesh.edge.grpc_api.cluster import ClusterServicer, WritesUnsent
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2


class Leaving:
    """A fake node that keeps transferring its state until `taken` is set."""

    def __init__(self) -> None:
        self.taken = asyncio.Event()
        self.left = 0
        self.failure: Exception | None = None

    async def leave(self, *, is_forced: bool) -> None:
        await self.taken.wait()
        if self.failure is not None and not is_forced:
            raise self.failure
        self.left += 1

    def servicer(self) -> ClusterServicer:
        whole: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        whole.set_result(self)
        return ClusterServicer(whole)


async def test_leave_continues_after_its_caller_gives_up_and_is_shared_by_all_callers() -> None:
    view = Leaving()
    servicer = view.servicer()
    impatient = asyncio.create_task(servicer.Leave(cluster_pb2.LeaveRequest(), cast("Any", None)))
    await asyncio.sleep(0)
    impatient.cancel()
    with pytest.raises(asyncio.CancelledError):
        await impatient

    again = asyncio.create_task(servicer.Leave(cluster_pb2.LeaveRequest(), cast("Any", None)))
    await asyncio.sleep(0)
    view.taken.set()
    await again
    assert 1 == view.left


async def test_a_leave_that_failed_may_be_asked_for_again() -> None:
    view = Leaving()
    view.taken.set()
    servicer = view.servicer()
    view.failure = OSError("the disk refused a write")
    with pytest.raises(OSError, match="refused"):
        await servicer.Leave(cluster_pb2.LeaveRequest(), cast("Any", None))
    view.failure = None
    await servicer.Leave(cluster_pb2.LeaveRequest(), cast("Any", None))
    assert 1 == view.left


@pytest.mark.parametrize("has_ended", [False, True])
async def test_forced_leave_does_not_get_the_refusal_of_an_abandoned_request(has_ended: bool) -> None:
    view = Leaving()
    view.failure = WritesUnsent("unsent")
    servicer = view.servicer()
    impatient = asyncio.create_task(servicer.Leave(cluster_pb2.LeaveRequest(), cast("Any", None)))
    await asyncio.sleep(0)
    impatient.cancel()
    view.taken.set()
    if has_ended:
        await asyncio.wait([impatient])
    await servicer.Leave(cluster_pb2.LeaveRequest(force=True), cast("Any", None))
    assert 1 == view.left


async def test_early_request_waits_until_the_node_has_started() -> None:
    whole: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
    context: Any = SimpleNamespace(time_remaining=lambda: None)
    early = asyncio.create_task(ClusterServicer(whole).Members(cluster_pb2.MembersRequest(), context))
    await asyncio.sleep(0)
    assert not early.done()

    whole.set_result(SimpleNamespace(members=lambda: [cluster_pb2.Member(name="a")]))

    assert ["a"] == [member.name for member in (await early).members]
