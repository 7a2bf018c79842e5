"""Jobs under faults: each that was acknowledged ends with its answer, and runs at one place at a time.

It may run at two while a cut hides the one from the other. What counts is whether the second node had a link to the
first from its beginning on, for long enough to tell it, and the first went on all the same.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.jobs.jobs import HOST_LOSSES_MAX
from crdtmesh.runtime.durable.jobs.records import JobPhase
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.sdk.actors.context import Context
from crdtmesh.sdk.actors.decorators import action
from crdtmesh.sdk.actors.system import System
from crdtmesh.wire import payloads
from simulations.clients.history import History, Outcome, told_by
from simulations.clients.thinking import ThinkingClient
from simulations.clients.workload import SYSTEM
from simulations.flows.endpoint import TIMEOUT_MS, ErrandEndpoint, Nodes
from simulations.flows.history import Errand
from simulations.runs.plan import JobPlan
from simulations.world.clocks import MachineClock
from simulations.world.network import Path
from simulations.world.node import SimulatedNode
from simulations.world.scheduler import SECOND_NS, Scheduler, SeedStreams
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

OVEN: Final = ActorAddress(SYSTEM, "oven")
BAKE: Final = "bake"

# A handler that was cancelled hears of it behind the disk of its node, a way to it and a moment of its host.
GOING_NS: Final = 5 * SECOND_NS


@dataclass(slots=True)
class Baked:
    """A run of a job's handler.

    Attributes:
        number: of the job.
        node: where.
        began_ns: when.
        linked: the nodes to which that one had a link then, over a path that was open, and for `GOING_NS`.
        ended_ns: when it ended or was cancelled; 0 for one that was lost with its host.
    """

    number: int
    node: str
    began_ns: int
    linked: set[str]
    ended_ns: int = 0


class JobWork(Workload):
    """Clients that submit jobs, and the actor that runs them.

    Attributes:
        baked: the runs of its handler.
    """

    def __init__(
        self,
        plan: JobPlan,
        mesh: Nodes,
        *,
        scheduler: Scheduler,
        streams: SeedStreams,
        trace: Trace,
        history: History,
    ) -> None:
        self.baked: list[Baked] = []
        self._plan = plan
        self._job_ns_max = plan.job_ns_max
        self._mesh = mesh
        self._scheduler = scheduler
        self._history = history
        self._errands: list[Errand] = []
        self._endpoint = _JobEndpoint(mesh, scheduler=scheduler, trace=trace)
        self._clients = [
            _Submitter(plan, mesh, streams.stream("jobs", number), scheduler, self._endpoint, self._errands)
            for number in range(plan.clients)
        ]
        mesh.network.watch(self._path_changed)

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the actor to what a host offers."""
        del clock
        work = self

        class Oven:
            @action(name=BAKE, limit=work._plan.limit)
            async def bake(self, ctx: Context[Any], number: int) -> int:
                run = work.begin(number, node)
                ctx.progress(0.5, "half")
                try:
                    await asyncio.sleep(rng.randint(0, work._job_ns_max) / SECOND_NS)
                finally:
                    run.ended_ns = work._scheduler.now_ns
                return number

        system.actor(OVEN.name)(Oven)

    def begin(self, number: int, node: str) -> Baked:
        """A handler begins."""
        here = self._mesh.nodes.get(node)
        linked = [name for name in self._mesh.names if here is not None and here.engine.runtime.reaches(name)]
        # A link outlives its path until its idle timeout.
        is_open = self._mesh.network.is_open
        heard = {name for name in linked if is_open(node, name) and is_open(name, node)}
        self.baked.append(run := Baked(number, node, self._scheduler.now_ns, heard))
        return run

    def _just_begun(self, node: str) -> list[Baked]:
        """The runs at a node of which others need not have heard yet."""
        since_ns = self._scheduler.now_ns - GOING_NS
        return [run for run in self.baked if run.node == node and run.began_ns > since_ns]

    def _path_changed(self, path: Path, is_open: bool) -> None:
        if not is_open:
            for here, there in (path, path[::-1]):
                for run in self._just_begun(here):
                    run.linked.discard(there)

    def start(self) -> None:
        """The clients begin."""
        for client in self._clients:
            client.start()

    def stop(self) -> None:
        """They end. Jobs that begin later are short, or a queue of long ones would outlast the wait for them."""
        self._job_ns_max = min(self._job_ns_max, SECOND_NS)
        for client in self._clients:
            client.stop()

    def lost(self, node: SimulatedNode) -> None:
        """A node's process is gone."""
        self._endpoint.lost(node)
        for run in self._just_begun(node.name):
            run.linked.clear()

    def unfinished(self) -> list[str]:
        """Jobs that have no answer yet."""
        if any(errand.outcome is Outcome.OPEN for errand in self._errands):
            return ["it is not known yet whether a job was taken"]
        return self._lost()[:3]

    def verdict(self, *, was_peaceful: bool) -> list[str]:
        """Broken promises."""
        failures = [f"jobs: {text}" for text in (*self._lost()[:5], *self._doubled()[:5])]
        if was_peaceful:
            counts = Counter(run.number for run in self.baked)
            failures += [f"peace: job {number} ran {count} times" for number, count in counts.items() if count > 1]
        return failures

    def counted(self) -> Mapping[str, int]:
        """What happened, for the report."""
        again = len(self.baked) - len({run.number for run in self.baked})
        return {"job.submitted": len(self._errands), "job.again": again}

    def _lost(self) -> list[str]:
        """Jobs that were taken, and have no answer on some node, although the disk that took them is there.

        One that was under way at so many hosts that ended was given up.
        """
        runs = Counter(run.number for run in self.baked)
        found = []
        for errand in self._errands:
            now_ns, number = self._scheduler.now_ns, errand.number
            is_gone = self._history.wipes_between(errand.node, errand.invoked_ns, now_ns)
            if errand.outcome is not Outcome.OK or is_gone or errand.node not in self._mesh.nodes:
                continue
            for node in self._mesh.nodes.values():
                job = node.engine.runtime.jobs.find(name_of(number)) if node.is_ready else None
                if not node.is_ready or (
                    job is not None and job.phase is JobPhase.FAILED and runs[number] >= HOST_LOSSES_MAX
                ):
                    continue
                if job is None or job.answer != payloads.encode(number):
                    found.append(f"job {number} is {job and (job.phase, job.keeper, job.answer)} on {node.name}")
        return found

    def _doubled(self) -> list[str]:
        """Jobs that ran at two places, which no cut explains."""
        before: dict[int, list[Baked]] = {}
        found = []
        for run in self.baked:
            found += [
                f"job {run.number} began on {run.node}, and went on on {other.node}, to which there was a link"
                for other in before.get(run.number, ())
                if other.ended_ns > run.began_ns + GOING_NS and other.node in {run.node, *run.linked}
            ]
            before.setdefault(run.number, []).append(run)
        return found


def name_of(number: int) -> str:
    """The id of a job."""
    return f"job-{number}"


class _JobEndpoint(ErrandEndpoint):
    """Takes jobs to their nodes: an errand is over when its job is kept."""

    async def _ask(self, node: SimulatedNode, errand: Errand) -> None:
        type_url, payload = payloads.encode(errand.number)
        extra = CallExtra({JOB_METADATA: name_of(errand.number)}, None, scheduled_ms=node.wall_ms())
        reply = await self._calls_of(node).invoke(
            errand.actor, BAKE, type_url=type_url, payload=payload, timeout_ms=TIMEOUT_MS, extra=extra
        )
        self._complete(errand, *(told_by(reply) if isinstance(reply, CallFailure) else (Outcome.OK, "")))


class _Submitter(ThinkingClient):
    """One client, which submits one job after the other."""

    def __init__(
        self,
        plan: JobPlan,
        mesh: Nodes,
        rng: random.Random,
        scheduler: Scheduler,
        endpoint: ErrandEndpoint,
        errands: list[Errand],
    ) -> None:
        super().__init__(plan, mesh, rng=rng, scheduler=scheduler)
        self._endpoint = endpoint
        self._errands = errands

    def _call(self) -> None:
        errand = Errand(number=len(self._errands), node=self._node, actor=OVEN, invoked_ns=self._scheduler.now_ns)
        self._errands.append(errand)
        self._endpoint.submit(errand, self._think)
