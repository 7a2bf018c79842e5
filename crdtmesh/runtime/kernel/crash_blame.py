"""Decides which task is blamed for a host's crash, among all jobs, durable calls and messages that it was running.

Any task in flight may be the cause, so at first none is charged an attempt. A task that is in flight during two crashes
becomes a *suspect*, and a host runs one suspect at a time. A crash counts against a task only if it was the only task,
or the only suspect, in flight. Suspicion begins at the second crash so that an ordinary crash does not make thousands
of tasks run one after the other.
"""

from collections.abc import Sequence
from typing import Final

from crdtmesh.runtime.messages import HostId
from crdtmesh.runtime.model.objects import Host, Turn
from crdtmesh.runtime.model.phases import TurnPhase
from crdtmesh.runtime.origins import ATTEMPTS

SUSPECT_LOSSES: Final = 2

# How many of other nodes' tasks have their crashes counted here. It is what one node may have in flight.
_FORWARDED_MAX: Final = 16_384


def culprit_among(are_suspects: Sequence[bool]) -> int | None:
    """Returns the position of the only task, or else of the only suspect; None if no single task can be blamed."""
    if len(are_suspects) == 1:
        return 0
    return are_suspects.index(True) if are_suspects.count(True) == 1 else None


class CrashBlame:
    """Tracks the suspects on this node's hosts, and clears the other tasks of a host that crashes.

    Attributes:
        cleared: the turns that lost their host in this loop iteration, and must not be charged for it.
    """

    def __init__(self) -> None:
        self.cleared: set[Turn] = set()
        self._suspects: list[Turn] = []
        # Crashes by operation id, for tasks that peers have forwarded. A peer does not say which it suspects.
        self._forwarded_losses: dict[str, int] = {}

    def suspect_started(self, turn: Turn) -> None:
        """Records that a turn runs a suspect."""
        self._suspects = [each for each in (*self._suspects, turn) if each.phase is not TurnPhase.DONE]

    def hosts_with_suspect(self) -> list[HostId]:
        """Returns the hosts that must not be given another suspect."""
        running = [turn.activation for turn in self._suspects if turn.phase is not TurnPhase.DONE]
        return [activation.host.id for activation in running if activation is not None]

    def admit_forwarded(self, turn: Turn, host: Host) -> bool:
        """Returns False if a peer's task is a suspect and has to wait. Otherwise records that the host gets it."""
        if self._forwarded_losses.get(turn.operation_id, 0) >= SUSPECT_LOSSES:
            if host.id in self.hosts_with_suspect():
                return False
            self.suspect_started(turn)
        return True

    def host_lost(self, host: Host) -> None:
        """Decides the blame for a crash. Call it before the host's turns are failed."""
        activations = [*host.activations.values(), *[each for group in host.concurrent.values() for each in group]]
        tasks = [turn for activation in activations for turn in activation.in_flight if turn.origin in ATTEMPTS]
        culprit = culprit_among([turn in self._suspects for turn in tasks])
        if len(self._forwarded_losses) > _FORWARDED_MAX:
            self._forwarded_losses.clear()
        for position, turn in enumerate(tasks):
            if position != culprit:
                self.cleared.add(turn)
            if turn.operation_id and turn.caller is not None and turn.caller.peer is not None:
                self._forwarded_losses[turn.operation_id] = self._forwarded_losses.get(turn.operation_id, 0) + 1
