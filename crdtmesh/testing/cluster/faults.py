"""Faults: what each one does, and how a seed chooses them.

The windows in which an application is vulnerable last milliseconds, so faults at random times find almost nothing.
Most faults therefore begin just after a *moment*: a handler, a client's call or an outside call, on that machine.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final

from crdtmesh.testing.cluster import rpc
from crdtmesh.testing.cluster.deployment import Deployment, host_of
from crdtmesh.testing.cluster.simulation import CALM_NS, TEST, Moment, Process, Simulation
from crdtmesh.testing.cluster.world.network import Path
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS

_WEIGHTS: Final = {"crash": 3, "crash_host": 3, "stop": 1, "partition": 2, "pause": 4, "disconnect": 3, "skew": 1}
"""How often a seed chooses each kind. An orderly stop and a wrong clock seldom expose a mistake."""
DEFAULT_KINDS: Final = tuple(_WEIGHTS)
KINDS: Final = (*DEFAULT_KINDS, "offline")
_OFFLINE_WEIGHT: Final = 4

# A seed uses few kinds, so that one does not hide another (swarm testing), and few faults, so that its story is short.
KINDS_MAX: Final = 3
FAULTS_MAX: Final = 5

_RATES: Final = (0.2, 0.4, 0.7)
"""The probabilities that the first moment has a fault. Each seed uses one."""
_DECAY: Final = 0.25
"""How fast that probability falls with the moments, so that a long test does not get all its faults at its start."""
_ATTRACTION: Final = {"call": 0.5, "handler": 1.0, "outside": 2.0}
"""The weight of each kind of moment. No transaction covers an outside call, so most mistakes are next to one."""
_DELAYS_MS_MAX: Final = {"call": (5, 30), "handler": (0, 0, 0, 5, 30), "outside": (0, 0, 0, 5, 30)}
"""The longest delay of a fault after its moment. A client's call must first reach its node."""
_ELSEWHERE: Final = 0.15
"""The share of faults that hit any node, because the actor's owner or a voter may be on another machine."""
_DURATIONS_S: Final = (0.5, 3, 12, 25)
"""Shorter than any timeout, a few seconds, longer than a call's timeout, and longer than all failure detectors."""
_PAUSES_S: Final = (3, 12, 12, 25)
"""A pause does harm only if a lease or a deadline ends meanwhile."""
_SKEWS_S: Final = (-300, -5, 5, 300)

_OUTAGES_S: Final = (900, 7_200, 43_200)
"""How long a node stays offline: longer than operation ids are kept, two hours, or a night."""
_OUTAGE_GRACE_NS: Final = 25 * SECOND_NS
"""An outage ends this long after a call has failed. A correct retry loop would otherwise outlast its operation id."""
_OUTAGE_BUSY_NS_MAX: Final = 300 * SECOND_NS
"""An outage also ends once this much of it could not be skipped, because a test may poll for the node's return."""

_ROTATION: Final = 4
"""Of this many seeds of a thorough test, the first begins with an outage, and the second with a wrong clock."""


class Disruptions:
    """The faults that do not end a process, and their repairs."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.partitions: list[Sequence[str]] = []
        self.skewed: dict[str, None] = {}

    def partition(self, nodes: Sequence[str]) -> None:
        """Separates the machines of these nodes from those of the others."""
        self._simulation.tell_fault(f"a partition separates {', '.join(nodes)} from the other nodes")
        self._simulation.network.cut(self._paths(nodes))
        self.partitions.append(nodes)
        self._simulation.findings.sides.setdefault(tuple(nodes), set())

    def heal(self, nodes: Sequence[str]) -> None:
        """Ends one partition, if it still exists."""
        if nodes in self.partitions:
            self._simulation.tell_fault(f"the partition of {', '.join(nodes)} heals")
            self._simulation.network.heal(self._paths(nodes))
            self.partitions.remove(nodes)
            if nodes not in self.partitions:
                del self._simulation.findings.sides[tuple(nodes)]

    def pause(self, name: str, duration_s: float) -> None:
        """Freezes a process, if it is running."""
        simulation, duration_ns = self._simulation, round(duration_s * SECOND_NS)
        if (process := simulation.processes.get(name)) is not None:
            simulation.tell_fault(f"{name} freezes for {duration_s:g} s")
            simulation.scheduler.after(duration_ns, partial(self._pause_ends, process))
            process.pause(duration_ns)

    def disconnect(self, name: str) -> None:
        """Resets a process's gRPC connections, if it has any."""
        process = self._simulation.processes.get(name)
        if process is not None and (sides := self._simulation.fabric(rpc.PORT).sides_of(process)):
            self._simulation.tell_fault(f"{name} loses its connections")
            for side in sides:
                for each in filter(None, (side, side.other)):
                    each.lose(ConnectionResetError("connection reset"))

    def skew(self, node: str, ahead_s: float) -> None:
        """Sets how far a machine's wall clock is ahead."""
        error = f"{abs(ahead_s):g} s {'ahead' if ahead_s > 0 else 'behind'}" if ahead_s else "right"
        self._simulation.tell_fault(f"the clock of {node} is {error}")
        clock = self._simulation.machines[node].clock
        clock.jump(self._simulation.true_ms() + round(ahead_s * 1_000) - clock.wall_ms())
        self.skewed[node] = None
        if not ahead_s:
            del self.skewed[node]

    def repair(self) -> None:
        """Ends all partitions, pauses and wrong clocks."""
        for nodes in list(self.partitions):
            self.heal(nodes)
        for node in list(self.skewed):
            self.skew(node, 0)
        for process in self._simulation.processes.values():
            if process.is_stopped:
                self._simulation.tell_fault(f"{process.label} continues")
                process.resume()

    def _pause_ends(self, process: Process) -> None:
        if process.is_stopped and not process.is_gone:
            self._simulation.keep_busy(CALM_NS)

    def _paths(self, nodes: Sequence[str]) -> list[Path]:
        machines = self._simulation.machines
        inside = [machines[name].address for name in nodes]
        outside = [machines[name].address for name in self._simulation.names if name not in nodes]
        return [path for near in inside for far in outside for path in ((near, far), (far, near))]


class _Outage:
    """A node that is offline. Unlike the other faults, it lets time be skipped."""

    def __init__(self, simulation: Simulation, disruptions: Disruptions, node: str, duration_s: float) -> None:
        self._simulation = simulation
        self._disruptions = disruptions
        self._node = node
        self._has_ended = False
        self._is_ending = False
        simulation.tell_fault(f"{node} goes offline")
        disruptions.partition([node])
        self._timer = simulation.processes[TEST].call_later(duration_s, self.end)  # no jump passes the test's timers
        self._end_if_busy(self._busy_ns() + _OUTAGE_BUSY_NS_MAX)

    def end_soon(self) -> None:
        if not (self._has_ended or self._is_ending):
            self._is_ending = True
            self._simulation.keep_busy(_OUTAGE_GRACE_NS)
            self._simulation.scheduler.after(_OUTAGE_GRACE_NS, self.end)

    def end(self) -> None:
        if not self._has_ended:
            self._has_ended = True
            self._timer.cancel()
            self._disruptions.heal([self._node])

    def _end_if_busy(self, limit_ns: int) -> None:
        if self._has_ended or self._busy_ns() >= limit_ns:
            self.end()
        else:
            self._simulation.scheduler.after(limit_ns - self._busy_ns(), partial(self._end_if_busy, limit_ns))

    def _busy_ns(self) -> int:
        return self._simulation.scheduler.now_ns - self._simulation.skipped_ns


class SeededFaults:
    """Chooses the faults of one run. They stay within what the guarantees assume, so that a correct program passes.

    Args:
        allowed: the numbers of the faults to inject, or None for all. Each fault has its own random stream, so it
            keeps its kind and length when others are left out.
        is_thorough: whether outages are among the default kinds, and some seeds begin with a fault.

    Attributes:
        is_wanted: whether the test has asked for faults.
        has_used_defaults: whether it has done so without naming their kinds.
        injected: the numbers of the faults that have hit something.
    """

    def __init__(
        self,
        simulation: Simulation,
        deployment: Deployment,
        disruptions: Disruptions,
        allowed: Collection[int] | None,
        *,
        is_thorough: bool,
    ) -> None:
        self.is_thorough = is_thorough
        self.is_wanted = False
        self.has_used_defaults = False
        self.injected: list[int] = []
        self._simulation = simulation
        self._deployment = deployment
        self._disruptions = disruptions
        self._allowed = allowed
        self._rng = simulation.streams.stream("moments")
        self._rate = self._rng.choice(_RATES)
        self._kinds: Sequence[str] = ()
        self._seen: Counter[tuple[str, str]] = Counter()
        self._weight = 0.0
        self._planned = 0
        self._outages: list[_Outage] = []

    @property
    def has_hit(self) -> bool:
        """Whether a fault was injected, and the application did anything in a block."""
        return bool(self.injected and self._seen)

    def begin(self, kinds: Sequence[str]) -> None:
        """Starts to inject some of these kinds, or else of the default kinds."""
        if self._kinds:
            raise RuntimeError("cluster.faults() is already active; use one block around all the work")
        if not kinds:
            self.has_used_defaults = True
            kinds = KINDS if self.is_thorough else DEFAULT_KINDS
        rng = self._simulation.streams.stream("kinds")
        weights = [_OFFLINE_WEIGHT if kind == "offline" else _WEIGHTS[kind] for kind in kinds]
        self._kinds = rng.choices(kinds, weights, k=rng.randint(1, KINDS_MAX))
        self._simulation.on_moment = self._moment
        self._simulation.on_failed_call = self._call_failed
        if self.is_thorough:
            self._inject_first(kinds)

    def end(self) -> None:
        """Injects no more faults, ends the outages, and leaves the other repairs to the caller."""
        self._kinds = ()
        self._simulation.on_moment = None
        self._simulation.on_failed_call = None
        while self._outages and TEST in self._simulation.processes:  # a failed run's story has already ended
            self._outages.pop().end()

    def _call_failed(self) -> None:
        for outage in self._outages:
            outage.end_soon()

    def _inject_first(self, kinds: Sequence[str]) -> None:
        """Begins a block with a fault that does harm by lasting. The seeds take turns, so that few cover all nodes."""
        simulation, lines = self._simulation, len(self._simulation.story.lines)
        turn, position = divmod(simulation.seed, _ROTATION)
        kind = {0: "offline", 1: "skew"}.get(position)
        if kind not in kinds or (number := self._plan()) is None:
            return
        lap, index = divmod(turn, len(simulation.names))
        if kind == "offline":
            self._take_offline(simulation.names[index], max(_OUTAGES_S))
        else:
            self._skew(simulation.names[index], min(_SKEWS_S) if (lap + index) % 2 else max(_SKEWS_S))
        if len(simulation.story.lines) > lines:
            self.injected.append(number)

    def _plan(self) -> int | None:
        """Returns the number of a further fault, or None if there are enough or it is left out."""
        self._planned += 1
        is_allowed = self._allowed is None or self._planned in self._allowed
        return self._planned if is_allowed and self._planned <= FAULTS_MAX else None

    def _moment(self, moment: Moment) -> None:
        # A frequent action must not take the faults away from a rare one, such as a compensation.
        self._seen[moment.kind, moment.name] += 1
        weight = _ATTRACTION[moment.kind] / math.sqrt(self._seen[moment.kind, moment.name])
        probability = weight * self._rate / (1 + self._weight * self._rate * _DECAY)
        self._weight += weight
        if self._rng.random() < probability and (number := self._plan()) is not None:
            rng = self._simulation.streams.stream("fault", number)
            delay_ms = rng.random() * rng.choice(_DELAYS_MS_MAX[moment.kind])
            self._later(round(delay_ms * MILLISECOND_NS), partial(self._inject, number, moment))

    def _inject(self, number: int, moment: Moment) -> None:
        simulation, lines = self._simulation, len(self._simulation.story.lines)
        if simulation.is_spared:
            return
        rng = simulation.streams.stream("kind of fault", number)
        kind = rng.choice(self._kinds)
        duration_s = rng.choice(_PAUSES_S if kind == "pause" else _DURATIONS_S)
        process, node = moment.process, moment.node
        if rng.random() < _ELSEWHERE or node == TEST:
            node = rng.choice(simulation.names)
        hits_node = rng.random() < 0.5
        if kind == "pause" and process != TEST and rng.random() < 0.8:
            self._disruptions.pause(process, duration_s)
        elif kind == "disconnect":
            self._disruptions.disconnect(process)
        elif kind == "skew":
            self._skew(node, rng.choice(_SKEWS_S))
        elif kind == "offline":
            self._take_offline(node, rng.choice(_OUTAGES_S))
        elif kind == "crash_host" or (kind == "stop" and not hits_node):
            self._interrupt(kind, host_of(node), duration_s)
        elif self._has_majority_without(node):
            self._interrupt(kind, node, duration_s)
        elif kind != "stop":  # which takes seconds
            # A reader waits for a majority only as long as its `patience`, so this node must be back at once.
            self._interrupt(kind, node, min(_DURATIONS_S))
        if len(simulation.story.lines) > lines:
            self.injected.append(number)

    def _skew(self, node: str, ahead_s: float) -> None:
        # The nodes take the median of their clocks for the time, so a majority must be right.
        if 2 * len({*self._disruptions.skewed, node}) < len(self._simulation.names):
            self._disruptions.skew(node, ahead_s)

    def _take_offline(self, node: str, duration_s: float) -> None:
        # Two nodes have no majority to preserve, but their users work offline too.
        is_whole_pair = len(self._simulation.names) == 2 and not self._disruptions.partitions
        if self._is_reachable(node) and (is_whole_pair or self._has_majority_without(node)):
            self._outages.append(_Outage(self._simulation, self._disruptions, node, duration_s))

    def _has_majority_without(self, node: str) -> bool:
        names = self._simulation.names
        return 2 * sum(self._is_reachable(name) for name in names if name != node) > len(names)

    def _interrupt(self, kind: str, name: str, duration_s: float) -> None:
        duration_ns = round(duration_s * SECOND_NS)
        if kind == "pause":
            self._disruptions.pause(name, duration_s)
        elif kind != "partition":
            (self._deployment.stop if kind == "stop" else self._deployment.crash)(name)
            self._later(duration_ns, partial(self._deployment.start, name))
        elif len(self._simulation.names) > 1:
            self._disruptions.partition([name])
            self._later(duration_ns, partial(self._disruptions.heal, [name]))

    def _is_reachable(self, node: str) -> bool:
        return self._deployment.is_working(node) and [node] not in self._disruptions.partitions

    def _later(self, delay_ns: int, action: Callable[[], None]) -> None:
        """Schedules an action, which is dropped if the block has ended by then."""
        kinds = self._kinds
        self._simulation.keep_busy(delay_ns)
        self._simulation.scheduler.after(delay_ns, lambda: action() if self._kinds is kinds else None)
