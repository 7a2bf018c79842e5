"""A writer loses a write that peers of the previous release have got. `make e2e` runs it."""

import asyncio
import contextlib
import shutil
import signal

import pytest

from crdtmesh.sdk import CallError, Client, Operation
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import linked
from tests.e2e.disks import HANGS_MS, SlowDisks, full_disk, needs_linux
from tests.interop.released import PREVIOUS, unpack

pytestmark = needs_linux


@pytest.fixture
def disks(tmp_path):
    return SlowDisks(tmp_path)


@pytest.fixture(params=[1, 2, 3], ids=lambda voters: f"{voters}-voters")
async def mesh(request, tmp_path, disks):
    """Yields the writer, its older peers, and whether they vote. The only peer of a sole voter does not."""
    older = unpack(tmp_path / "release", PREVIOUS)
    writer = LocalNode(
        "writer", tmp_path, cluster="mixed", arguments=("--discovery", "none"), environment=disks.environment("writer")
    )
    do_vote = request.param > 1
    arguments = ("--discovery", "static", "--join", writer.gossip)
    older["CRDTMESH_VOTES"] = str(do_vote).lower()
    peers = [
        LocalNode(f"older-{number}", tmp_path, cluster="mixed", arguments=arguments, environment=older)
        for number in range(max(1, request.param - 1))
    ]
    try:
        for node in (writer, *peers):
            await node.start()
        assert await eventually(lambda: linked([writer, *peers]))
        async with Client(writer.grpc) as client:

            async def all_vote():
                return len((await client.status()).majority.voters) == request.param

            assert await eventually(all_vote)
        yield writer, peers, do_vote
    finally:
        await asyncio.gather(*(node.kill() for node in (writer, *peers)))


@contextlib.asynccontextmanager
async def crash_before_the_sync(writer, disks):
    """Holds the writer's syncs, then kills it and discards its unsynced data, as a power cut does."""
    data, image = writer.folder / writer.name, writer.folder / "image"
    with frozen([writer]):
        shutil.copytree(data, image, ignore=shutil.ignore_patterns("*.sock*"))
    disks.delay(HANGS_MS, writer)
    yield
    await writer.kill()
    disks.delay(0, writer)
    shutil.rmtree(data)
    image.rename(data)


@contextlib.asynccontextmanager
async def failed_sync(writer, _disks):
    with full_disk(writer):
        yield
        writer.signal(signal.SIGSTOP)  # or it would repeat the commit once the disk has room
    await writer.kill()


@contextlib.contextmanager
def frozen(nodes):
    for node in nodes:
        node.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for node in nodes:
            node.signal(signal.SIGCONT)


def take_seat(client):
    return client.state.compare_and_set("shop", "seat", "anna", "ben", operation_id="ben", timeout=3)


def sell(client):
    return client.state.update("shop", "sold", "PNCounter", Operation("increment", (5,)), operation_id="s", timeout=3)


async def all_show(nodes, key, expected):
    for node in nodes:
        async with Client(node.grpc) as client:
            entry = await client.state.get("shop", key)
        if expected != (entry and entry.value):
            return False
    return True


async def is_seat_taken(client):
    with contextlib.suppress(CallError):
        return (await take_seat(client)).applied
    return False


@pytest.mark.parametrize("fault", [crash_before_the_sync, failed_sync], ids=lambda fault: fault.__name__)
async def test_retries_of_lost_writes_take_effect_once(mesh, disks, fault):
    writer, peers, do_vote = mesh
    async with Client(writer.grpc) as client:
        await client.state.swap("shop", "seat", "anna")
        assert await eventually(lambda: all_show(peers, "seat", "anna"))
        await client.state.swap("shop", "seat", "anna")  # renews the ballot, whose PREPARE would wait for the disk
        async with fault(writer, disks):
            with pytest.raises(CallError) as lost:
                await take_seat(client)
            assert "unknown" == lost.value.outcome
            with pytest.raises(CallError):
                await sell(client)
    assert await eventually(lambda: all_show(peers, "seat", "ben" if do_vote else "anna"))
    assert await all_show(peers, "sold", None)

    with frozen(peers):
        await writer.start()
        async with Client(writer.grpc) as client:
            await sell(client)
    async with Client(writer.grpc) as client:
        assert await eventually(lambda: is_seat_taken(client))
        assert "ben" == (await client.state.get("shop", "seat", "LWWRegister", read="majority")).value
    assert await eventually(lambda: all_show([writer, *peers], "sold", 5))
