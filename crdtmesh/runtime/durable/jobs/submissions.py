"""Submissions: a call whose answer is to be kept becomes a job, or is refused with the reason."""

from collections.abc import Mapping
from typing import Final

from crdtmesh.common.call_metadata import JOB_METADATA, JOB_TIMEOUT_METADATA, JOB_TTL_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.options import TTL_MS_MAX
from crdtmesh.replication.state.operation_ids import OPERATION_ID_CHARS_MAX
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import NO_PAYLOAD
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Turn
from crdtmesh.runtime.state.durable_calls import ASKED_NOTE, CallDetails, CallKind, plain
from crdtmesh.runtime.turns.replies import Replies
from crdtmesh.runtime.turns.results import refusal

JOBS_MAX: Final = 100_000
"""Jobs that wait or run. Each takes about a kilobyte and its arguments, on every node."""


AT_ONCE_MS: Final = 10
"""From when a request was read until it is here."""

ANSWERS_BYTES_MAX: Final = 256 * 1024 * 1024
"""Every node holds them in memory."""


class Submissions:
    """Takes jobs at one node, which becomes their first keeper."""

    def __init__(self, kernel: Kernel, *, book: JobStore, instances: Instances, replies: Replies) -> None:
        self._kernel = kernel
        self._book = book
        self._instances = instances
        self._replies = replies

    def submit(self, turn: Turn, now_ns: int) -> None:
        """Keeps a job, and tells its caller so. A repeat under its id is told the same, and nothing is done twice."""
        _, actor, action, type_url, payload, _, extra = turn.call
        assert extra is not None
        metadata = dict(extra.metadata)
        terms = {"ttl_ms": metadata.pop(JOB_TTL_METADATA, ""), "timeout_ms": metadata.pop(JOB_TIMEOUT_METADATA, "")}
        asked_ms = max(extra.scheduled_ms, self._kernel.wall_ms)
        # One for now is due by every clock: that of this node may be an hour ahead.
        at_ms = asked_ms if asked_ms > self._kernel.wall_ms + AT_ONCE_MS else 0
        job = Job(metadata[JOB_METADATA], actor, action, at_ms, keeper=self._kernel.placement.node)
        problem = _malformed(job.id, terms) or self._problem(job)
        if problem is not None:
            self._replies.fail(turn, problem[0], Outcome.NOT_APPLIED, problem[1])
            return
        if self._book.find(job.id) is None:
            # Its handler passes the id on to whoever does a thing once under a name.
            metadata[OPERATION_METADATA] = job.id
            notes: dict[str, PlainValue] = {name: int(text) for name, text in terms.items() if text}
            notes[ASKED_NOTE] = asked_ms
            about = CallDetails(CallKind.JOB, extra.by, notes)
            call = Operation("set", (plain(actor, action, type_url, payload, metadata, extra.caller, about),))
            try:
                self._book.open(job, call)
            except (CrdtError, ReplicationError) as error:
                code, words = refusal(error)
                self._replies.fail(turn, code, Outcome.NOT_APPLIED, words)
                return
            turn.has_written = True
        self._replies.hold(turn, NO_PAYLOAD, b"")

    def _problem(self, job: Job) -> tuple[ErrorCode, str] | None:
        """Why a job can't be taken; None where it can, or is known already."""
        known = self._book.find(job.id)
        if known is not None:
            if (known.actor, known.action) == (job.actor, job.action):
                return None
            words = f"job {job.id!r} is {known.action!r:.64} of actor {known.actor}; give each job an id of its own"
            return ErrorCode.INVALID_REQUEST, words
        if self._instances.has_state(job.actor):
            words = "a job is an action of an actor without state, whose other calls go on beside it"
            return ErrorCode.INVALID_REQUEST, f"{words}; actor {job.actor} has a state"
        if not self._kernel.keeps_work:
            words = "jobs wait for a node of an older version, which would lose them; `crdtmesh status` names it"
            return ErrorCode.LIMIT_REACHED, words
        if self._book.answers_bytes >= ANSWERS_BYTES_MAX:
            words = f"the answers of jobs take {ANSWERS_BYTES_MAX} bytes, as much as a mesh keeps"
            return ErrorCode.LIMIT_REACHED, f"{words}; submit later, and have them kept for less time"
        if len(self._book) >= JOBS_MAX:
            return ErrorCode.LIMIT_REACHED, f"{JOBS_MAX} jobs wait or run, as many as a mesh keeps; submit later"
        return None


def _malformed(job: str, terms: Mapping[str, str]) -> tuple[ErrorCode, str] | None:
    """The fault in the text that came with a job; None for none."""
    if not 0 < len(job) <= OPERATION_ID_CHARS_MAX or not job.isprintable():
        words = f"{JOB_METADATA}: an id of 1 to {OPERATION_ID_CHARS_MAX} printable characters expected, got {job!r:.64}"
        return ErrorCode.INVALID_REQUEST, words
    for name, text in terms.items():
        is_number = text.isascii() and text.isdecimal() and len(text) <= len(str(TTL_MS_MAX))
        if text and not (is_number and 0 < int(text) <= TTL_MS_MAX):
            words = f"job {job!r}: {name} of 1 to {TTL_MS_MAX} milliseconds expected, got {text!r:.64}"
            return ErrorCode.INVALID_REQUEST, words
    return None
