"""Runs an application on the simulated cluster, with its faults, and returns the checker's verdict.

The hosts are programs of the cluster, so that each knows its node and the remote actors can have a host of their own.
"""

import asyncio
import contextlib
import contextvars
import itertools
import traceback
from collections.abc import Collection, Coroutine, Iterator
from typing import Any, NamedTuple
from unittest import mock

from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.runtime.state import state_lineage
from crdtmesh.runtime.turns.deduplication import waiting_routes
from crdtmesh.sdk import Client, System, action
from crdtmesh.sdk.host.host import Host
from crdtmesh.testing.cluster import simulation
from crdtmesh.testing.cluster.runs import play, simulating
from crdtmesh.testing.system.kit import NotSettled
from tests.applications.checker import Violation, success_is_kept, violations
from tests.applications.driver import Driver
from tests.applications.facts import SMALL_LIMIT
from tests.applications.handlers import NAMED_DELAY_S, SYSTEM, address, system_of
from tests.applications.history import History, Period, Reading, Run
from tests.applications.machines import Cluster, machines_of, without_machines
from tests.applications.program import LEAVES_AT_S, RETURNS_AT_S, Absence, Actor, Application, Fault, Join, Operation
from tests.applications.readers import Readers
from tests.applications.records import Records
from tests.applications.requests import POSTPONED
from tests.applications.shrinker import shrink
from tests.applications.views import disagreements, view_of

ABSENCE_S = 40
_REMOTE = "remote"
_TIMEOUT_S = 20
_TRANSFER_S = 8
_SLOW_BYTES_PER_S = 250_000

# So much of a long fault is simulated in full. By then each side has run what it can.
_FAULT_S_MAX = 40

# A broken link is older than the margin of a parting. The records of a returned node have gone after the second time.
_BROKEN_S = 70
_RECORDS_END_S = 900

# The time that is simulated in full after a repair. The cluster's own 30 s would be most of the cost of a seed.
_CALM_NS = 4 * 10**9

# Work that no node lists, such as the outbox call of an actor whose node has failed, gets this long to appear.
_PATIENCE_S = 90

# Views that disagree are taken again, because an expired instance stays listed for two seconds. After a fault, each of
# its removal's steps may wait ten seconds for another attempt.
_SURVEYS_MAX = 10
_SURVEY_PAUSE_S = 3


class Verdict(NamedTuple):
    violations: list[Violation]
    history: History


def judge(application: Application) -> Verdict:
    """Runs an application until its end, or until it comes to rest with a violation."""
    driver = _ClusterDriver(application)
    found: list[Violation] = []

    async def test(cluster: Any) -> None:
        found[:] = await driver.run(cluster)

    with _patched(application):
        run = play(
            test,
            [driver.readers.system if application.absence else _idle_system()],
            application.network_seed,
            count=application.nodes,
        )
    if run.error is not None:
        found[:] = [Violation("keeps_running", None, "has failed: " + "".join(traceback.format_exception(run.error)))]
    return Verdict(found, driver.history)


def shrunk(application: Application, rule: str) -> Application:
    """Returns the simplest application found that still violates a rule."""
    with simulating():
        return shrink(application, lambda each: any(found.rule == rule for found in judge(each).violations))


def _idle_system() -> System:
    system = System("idle")
    system.actor("idle")(type("Idle", (), {"idle": action(lambda self, ctx: None)}))
    return system


@contextlib.contextmanager
def _patched(application: Application) -> Iterator[None]:
    """Shortens the calm period, and lowers the limits of records. Compiled cores would keep their limits."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.object(simulation, "CALM_NS", _CALM_NS))
        if (join := application.join) is not None:
            stack.enter_context(without_machines(() if join.replaces else join.nodes))
        elif application.absence is not None or _parting_of(application):
            stack.enter_context(without_machines(()))
        if application.has_small_limits:
            stack.enter_context(
                mock.patch.multiple(operation_ids, OPERATION_IDS_PER_KEY_MAX=SMALL_LIMIT, PRUNE_EVERY=2)
            )
            stack.enter_context(mock.patch.object(state_lineage, "OPERATION_IDS_PER_KEY_MAX", SMALL_LIMIT))
            stack.enter_context(mock.patch.object(waiting_routes, "WAITING_MAX", SMALL_LIMIT))
        yield


def _parting_of(application: Application) -> Operation | None:
    return next((each for each in application.operations if each.parting), None)


class _RunningHost(NamedTuple):
    host: Host
    loop: asyncio.AbstractEventLoop
    ended: asyncio.Future[None]


class _ClusterDriver(Driver):
    def __init__(self, application: Application) -> None:
        super().__init__(application)
        self.readers = Readers()

    async def run(self, cluster: Any) -> list[Violation]:
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._tasks: list[asyncio.Task[None]] = []
        self._hosts: dict[str, _RunningHost] = {}
        self._starting: set[str] = set()
        self._clients = {node: cluster.client(node, timeout=_TIMEOUT_S) for node in self.nodes}
        self._host_nodes = {f"host-{node}": node for node in self.nodes}
        if any(actor.is_remote for actor in self.application.actors):
            self._host_nodes[_REMOTE] = self.nodes[-1]
        self.begin(cluster)
        join = self.application.join
        self._absent = machines_of(cluster).absent if join else set()
        if join:
            await machines_of(cluster).fill(_TRANSFER_S)
        await self._start_hosts(set(self.nodes) - self._absent)
        await cluster.advance(0.5)  # until all nodes know the subscriptions
        self._broken_link = contextlib.ExitStack()
        if (partition := _parting_of(self.application)) and partition.parting == "broken link":
            peer = "n2" if partition.target == "n1" else "n1"
            self._broken_link.enter_context(machines_of(cluster).broken_link(partition.target, peer))
            await machines_of(cluster).wait(_BROKEN_S)
        self.begin(cluster)
        if partition and partition.parting == "broken link":
            self._broken_link.enter_context(self._period(self.history.disruptions, "partition", partition.target))
        if join:
            await self.start(self._join(join))
        if absence := self.application.absence:
            await self.start(self._leave_and_return(absence))
        records = Records(self.nodes, self.client)
        if self.application.has_records:
            await self.start(records.use())
        for is_late in (False, True):
            await self.play(is_late=is_late)
            if any(each.rule == success_is_kept.__name__ for each in violations(self.application, self.history)):
                await cluster.advance(_PATIENCE_S)
                await self.rest()
            if found := violations(self.application, self.history):
                break
        if absence:
            await self.readers.observe(self.client("n2"))
            found += [Violation("return_loses_nothing", None, text) for text in self.readers.problems()]
        if self.application.has_records and not found:
            found += [Violation("edits_are_kept", None, text) for text in await records.row_problems()]
            found += [Violation("records_arrive_once", None, text) for text in await records.stream_problems()]
            if not self.history.disruptions:
                found += [Violation("error_has_a_cause", None, f"failed with {text}") for text in records.errors]
        return found

    def client(self, node: str) -> Client:
        return self._clients[self.nodes[-1] if node in self._absent else node]

    async def wait(self, actor: Actor, duration_s: float) -> None:
        self.history.waits.append(Period("wait", actor.name, self.now_s(), self.now_s() + duration_s))
        await asyncio.sleep(duration_s)

    async def observe(self) -> None:
        application, history = self.application, self.history
        for _ in range(_SURVEYS_MAX):
            history.views = []
            for actor, node in itertools.product(application.actors, self.nodes):
                with self._recording_failure(f"reading {actor.name} at {node}", actor.name):
                    history.views.append(await view_of(self.client(node), actor, node))
            is_whole = len(history.views) == len(application.actors) * len(self.nodes)
            if is_whole and not any(disagreements(application, history)):
                break
            await asyncio.sleep(_SURVEY_PAUSE_S)
        history.states = {view.actor: view.handled or frozenset() for view in history.views}

    @contextlib.contextmanager
    def _period(self, periods: list[Period], kind: str, target: str) -> Iterator[None]:
        period = Period(kind, target, self.now_s())
        periods.append(period)
        yield
        period.ended_s = self.now_s()

    async def start(self, action: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(asyncio.create_task(action))
        await asyncio.sleep(0.005)  # so that an operation precedes the work of the same time

    def is_busy(self) -> bool:
        for task in self._tasks:
            if task.done():
                task.result()
        return super().is_busy() or not all(task.done() for task in self._tasks)

    def _from_handler(self, function: Any, *arguments: Any) -> None:
        """Runs a coroutine function in the test's process, which outlives the handler's."""
        self._loop.call_soon_threadsafe(
            lambda: self._tasks.append(self._loop.create_task(function(*arguments))), context=self._context
        )

    # --- states that expire before the application comes to rest

    def wrote(self, actor: Actor, node: str) -> None:
        if actor.ttl_s:
            self._from_handler(self._read, actor, node)

    async def _read(self, actor: Actor, node: str) -> None:
        await asyncio.sleep(0.5)
        name, parent = address(actor)
        with self._recording_failure(f"state.get of {actor.name} at {node}"):
            if (entry := await self.client(node).state.get(SYSTEM, name, parent=parent)) is not None:
                self.history.readings.append(Reading(actor.name, frozenset(entry.value or ())))

    # --- hosts

    async def _start_hosts(self, nodes: Collection[str]) -> None:
        await asyncio.gather(*[self._start_host(name) for name, node in self._host_nodes.items() if node in nodes])

    async def _start_host(self, name: str) -> None:
        """Starts a host unless it is running, and waits until it has registered or ended."""
        if name in self._starting or (name in self._hosts and not self._hosts[name].ended.done()):
            return
        node = self._host_nodes[name]
        actors = [actor for actor in self.application.actors if actor.is_remote == (name == _REMOTE)]
        if not actors:
            return

        registered = asyncio.Event()

        async def main() -> None:
            host = Host(system_of(self, actors, node, name), self.world.address(node))
            self._hosts[name] = _RunningHost(host, asyncio.get_running_loop(), ended)
            running = asyncio.create_task(host.run())
            await asyncio.wait([running, asyncio.create_task(host.registered.wait())], return_when="FIRST_COMPLETED")
            self._loop.call_soon_threadsafe(registered.set)
            await running

        self._hosts.pop(name, None)
        ended = asyncio.ensure_future(self.world.run(name, main, on=node))
        ended.add_done_callback(lambda _: registered.set())
        self._starting.add(name)
        await registered.wait()
        self._starting.remove(name)
        if ended.done():
            ended.result()

    async def _stop_host(self, name: str) -> None:
        if (running := self._hosts.get(name)) is not None and not running.ended.done():
            running.loop.call_soon_threadsafe(running.host.stop)
            await running.ended
            await asyncio.sleep(0.01)

    # --- operations and faults

    async def operate(self, operation: Operation) -> None:
        match operation.kind:
            case "restart":
                await self._disrupt(Fault("stop node", 3), operation.target, "")
            case "partition":
                await self._partition(operation)
            case "release":
                for name in self._host_nodes:
                    with self._period(self.history.disruptions, "release", name):
                        await self._stop_host(name)
                        await self._start_host(name)
            case "absence" if _REMOTE in self._host_nodes:
                with self._period(self.history.absences, "absence", _REMOTE):
                    await self._stop_host(_REMOTE)
                    await asyncio.sleep(ABSENCE_S)
                await self._start_host(_REMOTE)
            case "pause" | "retry" | "force":
                await super().operate(operation)

    async def _partition(self, partition: Operation) -> None:
        node, cluster = partition.target, self.world
        backup = machines_of(cluster).back_up(node) if partition.parting == "restore" else None
        await self.start(self._change_meanwhile(partition))
        await self._disrupt(Fault("partition", partition.duration_s), node, "")
        if backup is None:
            return
        await cluster.advance(_RECORDS_END_S)
        disruptions = self.history.disruptions
        with self._period(disruptions, "crash node", node), self._period(disruptions, "partition", node):
            cluster.crash(node)
            machines_of(cluster).put_back(node, backup)
            cluster.partition(node)
            cluster.restart(node)
            await machines_of(cluster).wait(_FAULT_S_MAX)
            await self._recover()

    async def _change_meanwhile(self, partition: Operation) -> None:
        """Acts at the majority, once the isolated node has run its side and is off."""
        if not partition.parting:
            return
        await asyncio.sleep(_FAULT_S_MAX + 10)
        self._broken_link.close()
        office = self.client(self.nodes[-1])
        if partition.parting == "removal":
            await self._insist(self._remove_member, partition.target)
        for row in await office.kept_calls() if partition.parting == "postponement" else ():
            if row.action == POSTPONED:
                call_id = f"{row.action} {row.argument}"
                await office.send(SYSTEM, row.actor, row.action, row.argument, delay=NAMED_DELAY_S, call_id=call_id)

    async def _remove_member(self, node: str) -> None:
        if not machines_of(self.world).is_working(node):  # the end of another fault starts all nodes that are off
            await self.client(self.nodes[-1]).remove_member(node)

    async def _join(self, join: Join) -> None:
        machines = machines_of(self.world)
        await asyncio.sleep(join.at_s)
        for node in join.nodes if join.replaces else ():
            with self._period(self.history.disruptions, "stop node", node):
                await machines.retire(node)
        with self._period(self.history.disruptions, "join", ", ".join(join.nodes)):
            machines.add(*join.nodes, expected_nodes=join.expected_nodes)
            await self.start(self._start_hosts(join.nodes))
            if join.outage:
                await machines.wait(join.outage_after_s)
                with self._period(self.history.disruptions, "crash node", ", ".join(join.outage)):
                    await self._cut_power(join)
            await self.world.recover()

    async def _leave_and_return(self, absence: Absence) -> None:
        cluster, office = Cluster(self.world), self.client("n2")
        await self.readers.before(office)
        await cluster.wait(LEAVES_AT_S - self.now_s())
        with self._period(self.history.disruptions, absence.kind.replace("suspend", "freeze node"), "n1"):
            if absence.kind == "suspend":
                cluster.suspend("n1", RETURNS_AT_S - LEAVES_AT_S)
            else:
                getattr(cluster, absence.kind.removesuffix(" node"))("n1")
            await cluster.wait(12)
            await cluster.store("n2", absence.backlog_s * _SLOW_BYTES_PER_S / 1e6, "_mesh")
            await self.readers.meanwhile(office)
            await cluster.wait(RETURNS_AT_S - self.now_s())

            cluster.limit_links(_SLOW_BYTES_PER_S if absence.backlog_s else 0)
            if absence.kind == "partition":
                cluster.heal()
                await cluster.until(lambda: cluster.is_linked("n1"))
            elif absence.kind != "suspend":
                await cluster.bring_back("n1")
            await asyncio.gather(self.readers.on_return(self.client("n1")), cluster.wait(2 * absence.backlog_s))
            await cluster.recover()

    async def _cut_power(self, join: Join) -> None:
        """Only the nodes crash. Their hosts reconnect."""
        _, *others = join.outage
        for node in join.outage:
            self.world.crash(node)
        for node in others:
            self.world.restart(node)
        await machines_of(self.world).wait(join.outage_s)
        await self.world.recover()

    def strike(self, fault: Fault, run: Run, host: str) -> None:
        if fault.node:
            host = f"host-{fault.node}"
        self._from_handler(self._disrupt, fault, fault.node or run.node, host)

    async def _disrupt(self, fault: Fault, node: str, host: str) -> None:
        if node not in self.nodes:
            return
        await asyncio.sleep(fault.delay_ms / 1_000)
        with self._period(self.history.disruptions, fault.kind, node):
            await self._break_and_repair(fault, node, host)

    async def _break_and_repair(self, fault: Fault, node: str, host: str) -> None:
        cluster = self.world
        hosts = [name for name, at in self._host_nodes.items() if at == node and name in self._hosts]
        crashed = {"crash host": {host}, "crash node": set(hosts)}.get(fault.kind, set())
        crashed = [name for name in hosts if name in crashed and not self._hosts[name].ended.done()]
        for name in crashed:
            cluster.crash(name)
        match fault.kind:
            case "crash node":
                cluster.crash(node)
            case "stop node":
                cluster.stop(node)
            case "freeze node":
                cluster.pause(node, fault.duration_s)
            case "partition" if len(self.nodes) > 1:
                cluster.partition(node)
            case "disconnect" if host in hosts and not self._hosts[host].ended.done():
                cluster.disconnect(host)
        for _ in range(min(fault.duration_s, _FAULT_S_MAX)):  # short sleeps keep the cluster from skipping time
            await asyncio.sleep(1)
        if fault.duration_s > _FAULT_S_MAX and fault.kind == "partition":
            # The isolated node is off for the rest, because its retries would keep the cluster from skipping time.
            await self._disrupt(Fault("crash node", fault.duration_s - _FAULT_S_MAX), node, host)
        elif fault.duration_s > _FAULT_S_MAX:
            await cluster.advance(fault.duration_s - _FAULT_S_MAX)
        await self._recover()
        await asyncio.gather(*[self._start_host(name) for name in crashed])

    async def _recover(self) -> None:
        """Ends all faults. A partition that begins during the wait can keep a node from joining, so it is ended too."""
        known = len(self.history.disruptions)
        try:
            await self.world.recover()
        except NotSettled:
            if not any(period.kind == "partition" for period in self.history.disruptions[known:]):
                raise
            await self.world.recover()
