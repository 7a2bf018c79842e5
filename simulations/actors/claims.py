"""Records the cron occurrences that a node claims, in the same way with plain and with compiled cores.

A run ends only when every claimed occurrence has run, so its trace depends on this record. Methods of compiled cores
can't be replaced. This module therefore replaces a dict instead: the table of the node's own calls in flight.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.schedules.cron_progress import NO_PROGRESS, actor_of, is_bucket, read_bucket
from crdtmesh.runtime.durable.schedules.cron_schedules import is_cron
from crdtmesh.runtime.effects.workflow_runner import Done
from crdtmesh.runtime.messages import STATE_CHANGED, CallFailure
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.runtime import Runtime


def watch_claims(runtime: Runtime, actor: str, claimed: Callable[[int], None]) -> None:
    """Calls `claimed` with the due time in milliseconds of each occurrence of `actor` that gets a call.

    An occurrence is reported when a majority has confirmed this node's claim.
    """
    workflows = runtime.crons._workflows  # private: production has no use for this record

    def ended(turn: Turn, done: Done, answer: CallFailure | str) -> None:
        if answer == STATE_CHANGED and turn.update is not None:
            for due_ms in _claimed_by(turn.update, actor):
                claimed(due_ms)
        done(answer)

    class WatchedCalls(dict[int, Turn]):
        def __setitem__(self, number: int, turn: Turn) -> None:
            super().__setitem__(number, turn)
            if number in workflows._done:
                workflows._done[number] = partial(ended, turn, workflows._done[number])

    workflows._caller.calls = WatchedCalls(workflows._caller.calls)


def _claimed_by(update: Update, actor: str) -> Iterator[int]:
    """Yields the due times of the calls that an update adds to the progress of an actor's schedules.

    The update's outbox calls are not consulted, because a claim that lacks its call must be recorded too.
    """
    if is_cron(update.key) and is_bucket(update.key) and actor_of(update.key).name == actor:
        for operation in update.operations:
            values: Any = operation.arguments
            before, after = map(read_bucket, values)
            for name, progress in after.items():
                if progress.call_ms != before.get(name, NO_PROGRESS).call_ms:
                    yield progress.call_ms
