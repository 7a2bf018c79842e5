"""Cron schedules under wrong clocks: one wrong clock neither runs an occurrence early nor silences the schedule."""

import random
from datetime import datetime
from typing import Any, Final

from crdtmesh.common.call_metadata import TICK_METADATA
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import timer
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import WALL_BASE_MS, MachineClock
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.actors.actors import MINUTES_MAX, ticks_of
from simulations.messages.conditions import Conditions
from simulations.world.workloads import Workload

ALARM: Final = "alarm"

# The schedule ends this long after the faults, so that the nodes can converge.
HEALED_NS: Final = 10 * SECOND_NS

# A clock that is further off counts as wrong. The median of the others may be ahead by twice as much, and by the
# tolerance within which a node uses its own clock.
WRONG_MS: Final = 1_000
EARLY_MS_MAX: Final = 5_000


class ScheduleWork(Workload):
    """A stateless actor with an occurrence every two seconds, and the checks."""

    def __init__(self, conditions: Conditions) -> None:
        self._conditions = conditions
        self._until_ns = conditions.run.faulty_ns + HEALED_NS
        # When each run began, and the occurrence that it was for, both in Unix milliseconds.
        self._runs: list[tuple[int, int]] = []
        self._wrong: set[str] = set()
        self._has_run_in_mesh = False
        self._healed_ms: int | None = None
        conditions.sample(self._note_wrong_clocks)

    @property
    def _true_ms(self) -> int:
        return WALL_BASE_MS + self._conditions.scheduler.now_ns // MILLISECOND_NS

    def _note_wrong_clocks(self) -> None:
        nodes = self._conditions.mesh.nodes.values()
        self._wrong.update(node.name for node in nodes if abs(node.wall_ms() - self._true_ms) > WRONG_MS)

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the actor to a host."""
        work = self

        class Alarm:
            def ring(self, ctx: Context[Any]) -> None:
                due_ms = int(datetime.fromisoformat(ctx.metadata[TICK_METADATA]).timestamp()) * 1_000
                work._runs.append((work._true_ms, due_ms))
                at = work._conditions.mesh.nodes.get(node)
                work._has_run_in_mesh |= at is not None and work._healed_ms is None and work._conditions.is_member(at)

        for expression in ticks_of(self._until_ns):
            timer(cron=expression)(Alarm.ring)
        system.actor(ALARM)(Alarm)

    def stop(self) -> None:
        """Records when the faults ended."""
        self._healed_ms = self._true_ms

    @property
    def _is_checked(self) -> bool:
        """Whether most clocks were right, the schedule has run at a node that joined the mesh, and no disk was lost."""
        if not self._runs or len(self._wrong) > 1 or len(self._conditions.mesh.names) < 3:
            return False
        return self._has_run_in_mesh and not self._conditions.history.wipes

    def _has_majority(self) -> bool:
        """Whether a majority of the voters is running and counts toward quorum, without which no schedule runs."""
        counted = {node.name for node in self._conditions.ready() if node.replica.is_reconciled}
        lists = [node.replica.voter_list() for node in self._conditions.ready()]
        return any(len(counted.intersection(each.voters)) >= each.majority for each in lists)

    def unfinished(self) -> list[str]:
        """Reports a schedule that has not run since the faults ended."""
        if not self._is_checked or self._healed_ms is None or self._until_ns > MINUTES_MAX * 60 * SECOND_NS:
            return []
        if not (self._conditions.is_whole or self._has_majority()):
            return []  # it is checked when the missing node is back
        return [] if self._runs[-1][0] > self._healed_ms + EARLY_MS_MAX else ["the schedule has stopped firing"]

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the broken guarantees."""
        found = [f"the occurrence of {due} ran at {at}" for at, due in self._runs if due > at + EARLY_MS_MAX]
        return [f"schedules: {text}" for text in (*found[:3], *self.unfinished())] if self._is_checked else []
