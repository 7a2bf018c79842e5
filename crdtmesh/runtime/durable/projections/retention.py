"""Deletes expired events from the histories of idle actors.

An actor that writes truncates its own history (`history.archiving`). Idle actors are swept by their owner, a few states
at a time. A state with expired events gets a no-op update. Like any other write, that update removes the expired
events, and stores the state that they led to as the history's base snapshot.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Final

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, address_of, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE, ActorDefinition
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.effects.workflow_runner import WorkflowRunner
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.history.archiving import check_interval_ms
from crdtmesh.runtime.state.history.reading import EventsLost, entries_of, has_events_before, tail_in
from crdtmesh.runtime.turns.writes.history_writes import history_time_ms, may_truncate
from crdtmesh.runtime.turns.writes.superseded_states import replaced_values_of

SWEEP_MARK: Final = f"{SEPARATOR}ageing"
"""Marks a key in the scheduler's heap as the next check for expired history events of an actor or template."""

# How many states a sweep for expired history events checks at once (about 5 ms), and the pause between such batches. A
# sweep of a million states takes about three and a half hours.
_AT_ONCE: Final = 16
_PAUSE_NS: Final = 200_000_000

# Expired history events are deleted by no-op updates of the actor's state. This is the most updates of one state in one
# sweep. The first truncates the history, and each further update deletes some of the entries that held the events.
_WRITES_MAX: Final = 8

_MS_NS: Final = 1_000_000


class RetentionSweep:
    """Periodically deletes expired history events of the actors that this node's hosts declare.

    Args of the constructor:
        schedules: holds the time of the next sweep.
        workflows: makes the updates.
        owns: returns whether this node runs an actor's durable work.
    """

    def __init__(
        self, kernel: Kernel, schedules: ScheduledCalls, workflows: WorkflowRunner, owns: Callable[[ActorAddress], bool]
    ) -> None:
        self._kernel = kernel
        self._schedules = schedules
        self._workflows = workflows
        self._owns = owns
        # The retention time for each key that is scheduled; 0 if the actor has since been declared without a history.
        self._history_ms: dict[EntryKey, int] = {}
        # The states that the current sweep has not checked yet.
        self._left: dict[EntryKey, Iterator[EntryKey]] = {}
        kernel.replica.remove_with(self._companions_of)

    def declare(self, definition: ActorDefinition) -> None:
        """Schedules periodic checks for expired events, if this newly declared actor keeps a history."""
        key = EntryKey(definition.address.system, f"{state_key(definition.address)}{SWEEP_MARK}", OPAQUE_TYPE)
        is_scheduled = key in self._history_ms
        if is_scheduled or definition.history_ms:
            self._history_ms[key] = definition.history_ms
        if definition.history_ms and not is_scheduled:
            self._schedule_next(key)

    def due(self, key: EntryKey) -> None:
        """Continues the sweep of an actor or template: checks the next batch of states for expired events."""
        history_ms = self._history_ms.get(key, 0)
        if not history_ms:  # the actor was declared again, without a history
            self._history_ms.pop(key, None)
            return
        left = self._left.get(key) or self._states(key.system, key.key.removesuffix(SWEEP_MARK))
        some = list(islice(left, _AT_ONCE))
        for state in some:
            if self._owns(address_of(*state[:2])):
                self._truncate(state, history_ms, _WRITES_MAX)
        if len(some) == _AT_ONCE:
            self._left[key] = left
            self._schedules.schedule_after(key, now_ns=self._kernel.now_ns, after_ns=_PAUSE_NS)
        else:
            self._left.pop(key, None)
            self._schedule_next(key)

    def _companions_of(self, key: EntryKey) -> Sequence[EntryKey]:
        """Returns the entries with an actor's history or a register's replaced values, which expire with it.

        Also reports the loss of the events, so that projections that have not applied them list them as missed.
        """
        if key.type_name != OPAQUE_TYPE:
            return ()
        kernel = self._kernel
        if last := tail_in(kernel.replica, key).last:
            kernel.upward.events_lost(EventsLost(key, last, True), kernel.now_ns)
        return [*entries_of(kernel.replica, key), *replaced_values_of(kernel.replica, key)]

    def _schedule_next(self, key: EntryKey) -> None:
        """Schedules the next check of an actor or template for expired events."""
        rest_ms = check_interval_ms(self._history_ms[key])
        self._schedules.schedule_after(key, now_ns=self._kernel.now_ns, after_ns=rest_ms * _MS_NS)

    def _states(self, system: str, name: str) -> Iterator[EntryKey]:
        yield EntryKey(system, name, OPAQUE_TYPE)
        yield from self._kernel.replica.keys(system, f"{name}{INSTANCE_SEPARATOR}", OPAQUE_TYPE)

    def _truncate(self, state: EntryKey, history_ms: int, writes: int) -> None:
        """Deletes a state's expired history events.

        Any write of the state does that as a side effect, so this method makes up to `writes` no-op updates.
        """
        kernel = self._kernel
        if not (writes and may_truncate(kernel)):
            return
        if not has_events_before(kernel.replica, state, history_time_ms(kernel) - history_ms):
            return

        def go_on(answer: CallFailure | str) -> None:
            if not isinstance(answer, CallFailure):
                self._truncate(state, history_ms, writes - 1)

        kernel.upward.activate_to_fold(address_of(state.system, state.key), kernel.now_ns)
        self._workflows.change(Update(state, (), wants_value=False), (), now_ns=kernel.now_ns, done=go_on)


def is_sweep(key: EntryKey) -> bool:
    """Whether a key in the scheduler's heap stands for a check for expired history events."""
    return key.key.endswith(SWEEP_MARK)
