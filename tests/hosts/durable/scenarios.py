"""Durable work on real nodes: under faults, on a busy machine, without one of two nodes, and during an upgrade."""

import asyncio
import contextlib
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from functools import partial
from pathlib import Path

from crdtmesh.sdk import CallError
from tests.hosts.durable.held_work import HeldWork
from tests.hosts.durable.load import SETTLE_S, Load, listed
from tests.hosts.mesh import Mesh
from tests.hosts.shape import Weather, between
from tests.interop.released import PREVIOUS


async def faults(mesh, seconds, seed, say):
    """Hits one node after another. Faults last from under the lease to beyond the grace period of an isolated node."""
    draw = random.Random(f"{seed}:faults")
    load = Load(mesh.hosts, seed)
    happened = Counter()
    async with running(load):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            await asyncio.sleep(draw.uniform(1, 8))
            fault, host, lasts_s = draw.choice(FAULTS), draw.choice(mesh.hosts), draw.choice((1, 4, 9, 16))
            say(f"{time.strftime('%X')} {fault.__name__} {host.name}, {lasts_s} s")
            await fault(mesh, host, lasts_s)
            happened[fault.__name__] += 1
    await mesh.link()
    broken = await load.judge()
    say(f"faults {dict(happened)}; acknowledged {load.totals()}")
    return broken


async def kill(mesh, host, lasts_s):
    await host.kill()
    await asyncio.sleep(lasts_s)
    await host.start()


async def restart(mesh, host, lasts_s):
    await host.node.stop()
    await asyncio.sleep(lasts_s)
    await host.start()


async def pause(mesh, host, lasts_s):
    host.pause()
    await asyncio.sleep(lasts_s)
    host.resume()


async def partition(mesh, host, lasts_s):
    others = frozenset(other.number for other in mesh.hosts if other is not host)
    await mesh.become(Weather().cutting(between(frozenset({host.number}), others)))
    await asyncio.sleep(lasts_s)
    await mesh.become(Weather())


FAULTS = (kill, restart, pause, partition)


async def saturated(mesh, seconds, seed, say, *, burners):
    """Keeps the cores busy and injects no fault. No job may run twice, and no node may lose its actors."""
    load, jobs = Load(mesh.hosts, seed), []
    end = time.monotonic() + seconds

    async def keep_a_job_running(host, folder):
        while time.monotonic() < end:
            job = await host.client.submit("work", "worker", "leave_trace", folder)
            jobs.append(job.id)
            await job.result(SETTLE_S)

    with tempfile.TemporaryDirectory() as folder, burning(burners):
        async with running(load):
            await asyncio.gather(*(keep_a_job_running(host, folder) for host in [*mesh.hosts] * 2))
        attempts = count_attempts(folder)
    broken = await load.judge()
    say(f"{len(jobs)} long jobs had {attempts.total()} attempts beside {burners} burners; acknowledged {load.totals()}")
    broken += listed("jobs: did not run exactly once", {job for job in jobs if attempts[job] != 1})
    logs = {host.name: host.node.log_path.read_text(errors="replace") for host in mesh.hosts}
    assert all("link.up" in text for text in logs.values()), "the logs omit the level of peer.lost"
    return broken + listed("nodes that saw a failover", {name for name, text in logs.items() if "peer.lost" in text})


def count_attempts(folder):
    return Counter(file.stem for file in Path(folder).iterdir())


@contextlib.contextmanager
def burning(count):
    """Runs processes that each keep one core busy."""
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            burner = stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"]))
            stack.callback(burner.kill)
        yield


async def upgrade(mesh, seconds, seed, say, *, make_load=Load, rolls_back=False):
    """Replaces the nodes one by one. Delayed calls and running jobs are pending at each step."""
    load = make_load(mesh.hosts, seed)
    await load.prepare()
    first = mesh.hosts[0]
    steps = [(first.update, first), (first.roll_back, first)] if rolls_back else []
    steps += [(host.update, host) for host in mesh.hosts]
    async with running(load):
        for restart_node, host in steps:
            await asyncio.sleep(10)
            await restart_node()
            await mesh.link()
            say(f"{host.name} runs {(await host.client.status()).version}")
        await mesh.outgrow()
        await asyncio.sleep(10)
        await kill(mesh, mesh.hosts[0], 9)
    await mesh.link()
    broken = await load.judge()
    say(f"acknowledged {load.totals()}")
    return broken


async def survivor(mesh, seconds, seed, say):
    """Submits work at one of two nodes, and kills that node before the work is done."""
    victim, other = mesh.hosts[seed % 2], mesh.hosts[1 - seed % 2]
    tasks = {f"{kind}-{number}" for kind in ("call", "message") for number in range(20)}
    jobs = [(await victim.client.submit("pair", "worker", "work", 8.0)).id for _ in range(10)]
    for number in range(20):
        await victim.client.send("pair", "seen", "call", f"call-{number}", delay=8)
        await victim.client.publish("pair", "orders", f"message-{number}", keep=True)
    await asyncio.sleep(1.5)  # work that has not been replicated yet is only on the victim's disk
    await victim.kill()
    killed = time.monotonic()
    broken = []
    for job in jobs:
        try:
            await other.client.job(job).result(max(0.1, killed + SETTLE_S - time.monotonic()))
        except CallError as error:
            broken.append(f"job {job}: {error}")
    missing = tasks
    while missing and time.monotonic() < killed + SETTLE_S:
        await asyncio.sleep(0.5)
        missing = tasks - set(await other.client.invoke("pair", "seen", "show"))
    took_s = time.monotonic() - killed
    say(f"{other.name} ran {len(jobs) - len(broken)} jobs and {len(tasks - missing)} tasks within {took_s:.0f} s")
    return broken + listed("not run by the survivor", missing)


@contextlib.asynccontextmanager
async def running(load):
    task = asyncio.create_task(load.run())
    try:
        yield
    finally:
        load.stop()
        await task


# For each scenario: its function, the number of nodes, the actor system, and the commit that the nodes run.
SCENARIOS = {
    "faults": (faults, 3, "actors:system", ""),
    "saturated": (saturated, 3, "actors:system", ""),
    "upgrade": (upgrade, 3, "actors:system", PREVIOUS),
    "rollback": (partial(upgrade, make_load=HeldWork, rolls_back=True), 3, "held_actors:system", PREVIOUS),
    "survivor": (survivor, 2, "actors:stateless", ""),
}


async def run(grounds, names, seconds, seed, say, *, burners):
    """Runs scenarios, each on a new mesh, and returns the exit status. The logs of a failed scenario are kept."""
    status = 0
    for name in names:
        scenario, size, system, release = SCENARIOS[name]
        if scenario is saturated:
            scenario = partial(saturated, burners=burners)
        folder = Path(tempfile.mkdtemp(prefix=f"durable-{name}-"))
        application = ("--actors", f"tests.hosts.durable.{system}")
        mesh = Mesh(
            size, folder, means=grounds.means, seed=seed, has_disks=False, release=release, application=application
        )
        try:
            await mesh.start()
            await mesh.link()
            broken = await scenario(mesh, seconds, seed, say)
        finally:
            await mesh.close()
        if broken:
            status = 1
            say("\n    ".join((f"{name}: FAILED; the logs are in {folder}", *broken)))
        else:
            say(f"{name}: ok")
            shutil.rmtree(folder)
    return status
