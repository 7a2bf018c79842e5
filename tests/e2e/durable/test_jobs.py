"""Jobs on real nodes: calls whose results are stored, and that any program can look up by id."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

import crdtmesh
from crdtmesh.sdk import Client, Context, ORSet, Refused, System, action, sync
from crdtmesh.sdk.client.jobs import JobStep
from crdtmesh.sdk.errors import CallTimeout, HandlerError, InvalidRequest, LimitReached
from tests.e2e.cli import eventually

pytestmark = pytest.mark.e2e

system = System("media")


@system.actor("render")
class Render:
    """An actor without a state, whose jobs take as long as `Render.go_on` says."""

    def __init__(self) -> None:
        self.names: list[str] = []

    @action(limit=2)
    async def encode(self, ctx: Context, film: str) -> str:
        self.names.append(film)
        ctx.progress(0.4, "sound")
        await go_on.wait()
        return f"{film} of {ctx.operation_id}"

    @action
    def block(self, ctx: Context, seconds: float) -> str:
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            ctx.progress(0.5, threading.current_thread().name)
            time.sleep(0.01)
        return threading.current_thread().name

    @action
    def names_so_far(self, ctx: Context) -> list[str]:
        return self.names

    @action
    def fail(self, ctx: Context) -> None:
        raise Refused("no_film", "there is no such film", name="x")

    @action
    def much(self, ctx: Context, size: int) -> str:
        return "x" * size


@system.actor("shelf", state=ORSet)
class Shelf:
    @action
    def put(self, ctx: Context[ORSet[str]], film: str) -> None:
        ctx.state.add(film)


go_on = asyncio.Event()


@pytest_asyncio.fixture(scope="module")
async def mesh(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Client]:
    async with crdtmesh.embedded("jobs", actors=system, data_dir=tmp_path_factory.mktemp("jobs")) as client:
        yield client


async def test_a_job_is_followed_and_found_again_by_its_id(mesh: Client) -> None:
    job = await mesh.submit("media", "render", "encode", "film.mov", result_ttl="1d")
    steps = job.progress()
    assert "40 % sound" == str(await anext(steps))
    assert ["film.mov"] == await mesh.invoke("media", "render", "names_so_far"), "the actor serves calls during its job"
    with pytest.raises(CallTimeout):
        await job.result(timeout=0.05)
    go_on.set()
    assert [] == [step async for step in steps]
    assert f"film.mov of {job.id}" == await job.result() == await mesh.job(job.id).result()
    go_on.clear()


async def test_host_runs_no_more_jobs_than_its_limit(mesh: Client) -> None:
    jobs = [await mesh.submit("media", "render", "encode", name) for name in "abc"]
    assert "running" == await phase_of(jobs[1], "running")
    assert "waiting" == (await jobs[2].status()).phase
    await jobs[0].cancel()
    with pytest.raises(Refused) as refused:
        await jobs[0].result()
    assert "cancelled" == refused.value.reason
    assert "running" == await phase_of(jobs[2], "running")
    go_on.set()
    await asyncio.gather(jobs[1].result(), jobs[2].result())
    go_on.clear()


async def phase_of(job: Any, phase: str) -> str:
    """Waits for a job to reach the expected phase, and returns its phase."""

    async def is_there() -> bool:
        return bool(phase == (await job.status()).phase)

    await eventually(is_there)
    return str((await job.status()).phase)


async def test_a_synchronous_handler_has_a_thread_and_ends_when_it_is_cancelled(mesh: Client) -> None:
    job = await mesh.submit("media", "render", "block", 0.01)
    assert "crdtmesh job" == await job.result()
    job = await mesh.submit("media", "render", "block", 60.0)
    assert JobStep(0.5, "crdtmesh job") == await anext(job.progress())
    await job.cancel()

    async def has_ended() -> bool:
        return all(thread.name != "crdtmesh job" for thread in threading.enumerate())

    assert await eventually(has_ended)


async def test_job_failure_is_reported_like_a_call_failure(mesh: Client) -> None:
    job = await mesh.submit("media", "render", "fail", job_id="no film")
    with pytest.raises(Refused, match="there is no such film") as refused:
        await job.result()
    assert ("no_film", {"name": "x"}) == (refused.value.reason, refused.value.values)
    for size in (2_000_000, 20_000_000):
        job = await mesh.submit("media", "render", "much", size)
        with pytest.raises((HandlerError, LimitReached), match="exceeds"):
            await job.result()
    with pytest.raises(InvalidRequest, match="concurrently with other calls; actor media/shelf has a state"):
        await mesh.submit("media", "shelf", "put", "film.mov")
    with pytest.raises(InvalidRequest, match="'nothing' is not known here"):
        await mesh.job("nothing").result()


async def test_synchronous_client_supports_jobs(mesh: Client) -> None:
    def script() -> list[Any]:
        with sync.Client(str(mesh.address)) as client:
            job = client.submit("media", "render", "block", 0.6)
            return [str(step) for step in job.progress()] + [client.job(job.id).result(), job.status().phase]

    await mesh.invoke("media", "render", "names_so_far")  # `address` is None until the client has connected
    assert ["50 % crdtmesh job", "crdtmesh job", "done"] == await asyncio.to_thread(script)
