"""One run of one seed: its machines, network, processes and story."""

from __future__ import annotations

import contextvars
import itertools
import threading
from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final, Literal, NamedTuple

from crdtmesh.node.node import Node
from crdtmesh.testing.cluster.process import Process
from crdtmesh.testing.cluster.stdlib import WallClock
from crdtmesh.testing.cluster.story import FAULT, Line, Story
from crdtmesh.testing.cluster.watchdog import Watchdog
from crdtmesh.testing.cluster.world.clocks import WALL_BASE_MS, MachineClock
from crdtmesh.testing.cluster.world.network import Network
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler, SeedStreams
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from crdtmesh.testing.cluster.world.storage import SimulatedDisk
from crdtmesh.testing.cluster.world.tcp import TcpFabric

START_MS: Final = round(datetime(2030, 1, 1, tzinfo=UTC).timestamp() * 1_000)
"""The time at which the machines start. It is fixed, so that a seed always has the same result."""

TEST: Final = "test"
"""The name of the test's process and of its machine, which reaches all nodes in any partition."""

CALM_NS: Final = 30 * SECOND_NS
"""After a fault or a repair, this much time is simulated in full, so that the failure detectors come to rest."""
QUIET_NS: Final = SECOND_NS
"""The time that is simulated in full after any other line of the story."""

MomentKind = Literal["handler", "call", "outside"]


class Moment(NamedTuple):
    """An instant at which a fault is likely to do harm.

    Attributes:
        process: the name of the process whose code is running.
        node: the node at which a fault would hit that work, or `TEST` if there is none.
        kind: whether a handler begins or ends, a client makes a call, or an outside service is called or responds.
        name: the action or method.
    """

    process: str
    node: str
    kind: MomentKind
    name: str


class Machine:
    """What outlives a process. Its address is on loopback, where a node needs no certificate.

    Attributes:
        node: the machine's node, from the end of its start until it is asked to stop.
    """

    def __init__(self, simulation: Simulation, name: str, number: int) -> None:
        self.name = name
        self.address = f"127.0.1.{number}"
        self.clock = MachineClock(simulation.scheduler)
        self.clock.jump(START_MS - WALL_BASE_MS)
        self.disk = SimulatedDisk(simulation.scheduler, simulation.streams.stream("disk", name), Counter(), DiskShape())
        self.node: Node | None = None


class Simulation:
    """Everything that the processes of one run share.

    Attributes:
        names: the names of the nodes.
        processes: the live processes, by label.
        errors: what has failed the run. The first error ends it.
        on_moment: called at each moment, while the seed injects faults.
        running_thread: the application's thread for which the event loops are waiting, if any.
        began_ns: when the cluster was up and the test began.
        busy_until_ns: until when time must not be skipped.
        calm_at_ns: `CALM_NS` after the last fault or repair.
        skipped_ns: the time that was skipped so far.
        has_run_code: whether a handler or a program has run.
        spared_at_ns: when the last handler ended that the seed must not interrupt.
        last_work_ns: when a handler last began or ended, except those of timers and schedules.
    """

    def __init__(self, seed: int, count: int, wall: WallClock) -> None:
        self.wall = wall
        self.scheduler = Scheduler()
        self.streams = SeedStreams(seed)
        self.network = Network(self.scheduler, self.streams.stream("network"), counts=Counter(), shape=PathShape())
        self.fabrics: dict[int, TcpFabric] = {}
        self.names = tuple(f"n{number}" for number in range(1, count + 1))
        self.machines = {name: Machine(self, name, number) for number, name in enumerate((*self.names, TEST), 1)}
        self.processes: dict[str, Process] = {}
        self.starts = itertools.count()
        self.context = contextvars.copy_context()
        self.story = Story()
        self.log: list[str] = []
        self.errors: list[BaseException] = []
        self.on_moment: Callable[[Moment], None] | None = None
        self.watchdog = Watchdog(self)
        self.running_thread: threading.Thread | None = None
        self.began_ns = self.busy_until_ns = self.calm_at_ns = self.skipped_ns = self.last_work_ns = 0
        self.spared_at_ns = -QUIET_NS
        self.has_run_code = False
        self._dead: list[Process] = []

    def true_ms(self) -> int:
        """Returns the Unix time of a clock that is right."""
        return START_MS + self.scheduler.now_ns // MILLISECOND_NS

    def fabric(self, port: int) -> TcpFabric:
        """Returns the TCP connections to one port of all machines."""
        if port not in self.fabrics:
            self.fabrics[port] = TcpFabric(self.scheduler, self.network, self.streams.stream(port), shape=PathShape())
        return self.fabrics[port]

    def machine_at(self, address: str) -> Machine | None:
        """Returns the machine of the node at `HOST:PORT`, if there is one."""
        host = address.rpartition(":")[0]
        return next((self.machines[name] for name in self.names if self.machines[name].address == host), None)

    # --- processes

    def start(self, label: str, machine: str, *, is_node: bool = False) -> Process:
        """Starts a process that has nothing to do yet."""
        process = Process(self, self.machines[machine], label, is_node=is_node)  # type: ignore[abstract]
        self.processes[label] = process
        return process

    def end(self, process: Process) -> None:
        """Kills a process. It is unwound later, because it may be the caller."""
        if not process.is_gone:
            del self.processes[process.label]
            process.crash()
            self._dead.append(process)
            self.scheduler.after(0, self.unwind_dead)

    def unwind_dead(self) -> None:
        """Ends the threads and coroutines of the processes that were killed."""
        while self._dead:
            process = self._dead[0]
            process.unwind()
            self._dead.remove(process)  # only now, so that the work goes on after an interrupt

    # --- the story

    def tell(self, who: str, text: str) -> None:
        """Adds a line to the story."""
        self.story.lines.append(Line(self.scheduler.now_ns - self.began_ns, who, text))
        self.keep_busy(QUIET_NS)

    def tell_fault(self, text: str) -> None:
        """Adds the line of a fault or a repair."""
        self.tell(FAULT, text)
        self.keep_busy(CALM_NS)
        self.calm_at_ns = self.scheduler.now_ns + CALM_NS

    def moment(self, process: Process, kind: MomentKind, name: str, node: str = "") -> None:
        """Reports that a fault is likely to do harm now, at `node` or else on the process's own machine."""
        if self.on_moment is not None and not process.is_gone:
            self.on_moment(Moment(process.label, node or process.machine.name, kind, name))

    @property
    def is_spared(self) -> bool:
        """Whether a handler that the seed must not interrupt is running, or may not have stored its result yet."""
        is_recent = self.scheduler.now_ns < self.spared_at_ns + QUIET_NS
        return is_recent or any(process.spared_handlers for process in self.processes.values())

    def keep_busy(self, duration_ns: int) -> None:
        """Prevents skipping for a while."""
        self.busy_until_ns = max(self.busy_until_ns, self.scheduler.now_ns + duration_ns)

    def fail(self, what: str, cause: BaseException | None = None) -> None:
        """Ends the run because of an error outside of the test's own task."""
        failure = AssertionError(what if cause is None else f"{what}: {type(cause).__name__}: {cause}")
        failure.__cause__ = cause
        self.errors.append(failure)
