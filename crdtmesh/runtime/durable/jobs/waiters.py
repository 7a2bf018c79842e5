"""Followers: callers that wait until something is new of a job. Each asks by a call that the node answers itself."""

from typing import Final

from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import NO_PAYLOAD
from crdtmesh.runtime.registry.phases import TurnKind, TurnPhase
from crdtmesh.runtime.registry.records import Turn
from crdtmesh.runtime.turns.replies import Replies

_SWEPT_FROM: Final = 64


class JobWaiters:
    """Waiting calls, by job. One whose caller went away, or waited long enough, stays until it comes up."""

    def __init__(self, book: JobStore, replies: Replies) -> None:
        self._book = book
        self._replies = replies
        self._waiting: dict[str, list[Turn]] = {}
        self._swept_at = _SWEPT_FROM

    def add(self, turn: Turn, job: str, seen: str) -> None:
        """Answers a call when a job has another version than the caller has seen; at once, if it has."""
        turn.kind = TurnKind.OWN
        found = self._book.find(job)
        if found is not None and found.version != seen:
            self._replies.reply(turn, NO_PAYLOAD, b"")
            return
        if len(self._waiting) >= self._swept_at:
            self._sweep()
        waiting = [each for each in self._waiting.get(job, ()) if each.phase is TurnPhase.QUEUED]
        self._waiting[job] = [*waiting, turn]

    def _sweep(self) -> None:
        """Forgets the jobs for which nobody waits any more. Complexity: O(1) for each call, amortised."""
        for job, turns in list(self._waiting.items()):
            if all(turn.phase is not TurnPhase.QUEUED for turn in turns):
                del self._waiting[job]
        self._swept_at = 2 * len(self._waiting) + _SWEPT_FROM

    def changed(self, job: str) -> None:
        """There is something new of a job."""
        for turn in self._waiting.pop(job, ()):
            if turn.phase is TurnPhase.QUEUED:
                self._replies.reply(turn, NO_PAYLOAD, b"")

    def drain(self) -> None:
        """This node is to end: another one may be asked."""
        for turns in self._waiting.values():
            for turn in turns:
                if turn.phase is TurnPhase.QUEUED:
                    self._replies.fail(turn, ErrorCode.DRAINING, Outcome.NOT_APPLIED, "the node is shutting down")
        self._waiting.clear()
