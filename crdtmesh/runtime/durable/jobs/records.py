"""Record of a job: an entry that says how far it is and how it ended, with the job's call kept beside it.

So the event that ends a job writes its answer and clears its call: a job waits, runs, or has ended, and is never lost
in between. The record is for callers that ask; the call, as long as it is there, keeps the job going. Readers
of state don't see either.

| key of the map | written by | holds |
|---|---|---|
| `job` | the node that took the job | its actor, its action, when it is due |
| `keeper` | the keeper | the one node that runs it, or hands it on |
| `run` | the keeper | whether it runs, how often its host was lost with it, and its handler's progress |
| `end` | the node that ends it | its answer, or how it failed |
"""

import enum
from collections.abc import Iterator, Mapping, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.durable_calls import beside
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure

_PREFIX: Final = "job\x1f"
_MARK: Final = f"{SEPARATOR}job"
_TYPE: Final = "LWWMap"
_VERSION_BYTES: Final = 8


class JobPhase(enum.StrEnum):
    """How far a job is."""

    WAITING = "waiting"
    """For its time, for a host, or for room in one."""
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class Run(NamedTuple):
    """A job under way.

    Attributes:
        is_running: a host has it.
        lost_count: how often a host, or its node, went away with it.
        fraction: how much of it is done, from 0 to 1, as its handler told last.
        text: the step that it is at.
    """

    is_running: bool = False
    lost_count: int = 0
    fraction: float = 0.0
    text: str = ""


class Job(NamedTuple):
    """A job, as far as it is known.

    Attributes:
        id: its name in the mesh.
        actor, action: the target of its call.
        at_ms: when it is due, in Unix milliseconds.
        keeper: the node that runs it, or hands it on.
        run: how far it is.
        is_open: its call is still kept: it waits or runs, even if `answer` or `failure` tells of an earlier try.
        answer: the parts of an Any; None while there is none.
        failure: how it ended in the place of an answer.
        is_dropped: its call was cleared, and nothing says how it ended.
        version: another one when anything of this has changed; the same on each node.
    """

    id: str
    actor: ActorAddress
    action: str
    at_ms: int
    keeper: str = ""
    run: Run = Run()
    is_open: bool = True
    answer: tuple[str, bytes] | None = None
    failure: CallFailure | None = None
    is_dropped: bool = False
    version: str = ""

    @property
    def phase(self) -> JobPhase:
        """How far it is."""
        if self.is_open:
            return JobPhase.RUNNING if self.run.is_running else JobPhase.WAITING
        return JobPhase.FAILED if self.answer is None else JobPhase.DONE

    @property
    def call_key(self) -> EntryKey:
        """Where its call is kept."""
        return beside(key_of(self.id), f"{self.at_ms:016x}\x1f{self.id}")


def key_of(job: str) -> EntryKey:
    """The record of a job."""
    return EntryKey(MESH_SYSTEM, f"{_PREFIX}{job}{_MARK}", _TYPE)


def known(replica: Replica) -> Iterator[str]:
    """The ids of all jobs that are known here. Complexity: O(keys)."""
    return filter(None, map(job_in, replica.marked(_TYPE, _MARK)))


def job_in(key: EntryKey) -> str:
    """The id of the job whose record or call this is; empty for other entries."""
    if key.system != MESH_SYSTEM or not key.key.startswith(_PREFIX):
        return ""
    job, mark, _ = key.key.removeprefix(_PREFIX).partition(_MARK)
    return job if mark else ""


def find(replica: Replica, job: str) -> Job | None:
    """A job as this node knows it; None for one that is unknown, or over for longer than its answer is kept."""
    view = replica.read(key_of(job))
    value: Any = None if view is None else view.value()
    if value is None:
        return None
    match value.get("job"):
        case (str(system), str(name), str(parent), str(action), int(at_ms)):
            found = Job(job, ActorAddress(system, name, parent), action, at_ms)
        case _:
            return None
    call = replica.read(found.call_key)
    is_open = call is not None and call.value() is not None
    answer, failure = (None, None) if is_open else _end_in(value.get("end"))
    run = _run_in(value.get("run"))
    told = [value.get("keeper"), value.get("run"), is_open, None if is_open else value.get("end")]
    return found._replace(
        keeper=str(value.get("keeper", "")),
        run=run,
        is_open=is_open,
        answer=answer,
        failure=failure,
        is_dropped=not is_open and "end" not in value,
        version=blake2b(values.encode(told), digest_size=_VERSION_BYTES).hexdigest(),
    )


def about(job: Job) -> Operation:
    """Writes down whom a job calls, and when."""
    return Operation("put", ("job", [*job.actor, job.action, job.at_ms]))


def kept_by(node: str) -> Operation:
    """Makes a node the keeper of a job."""
    return Operation("put", ("keeper", node))


def under_way(run: Run) -> Operation:
    """Writes down how far a job is."""
    return Operation("put", ("run", [run.is_running, run.lost_count, run.fraction, run.text]))


def ended(end: CallFailure | tuple[str, bytes]) -> Operation:
    """Writes down how a job ended."""
    if isinstance(end, CallFailure):
        kept: Sequence[PlainValue] = [int(end.code), int(end.outcome), end.message]
    else:
        kept = [end[0], end[1]]
    return Operation("put", ("end", list(kept)))


def _run_in(value: Any) -> Run:
    match value:
        case (bool(is_running), int(lost_count), float(fraction), str(text)):
            return Run(is_running, lost_count, fraction, text)
    return Run()


def _end_in(value: Any) -> tuple[tuple[str, bytes] | None, CallFailure | None]:
    match value:
        case (str(type_url), bytes(payload)):
            return (type_url, payload), None
        case (int(code), int(outcome), str(message)):
            return None, CallFailure(0, ErrorCode(code), Outcome(outcome), message)
    return None, CallFailure(0, ErrorCode.STORAGE_FAILED, Outcome.UNKNOWN, "how it ended can't be read")


def notes(*, ttl_ms: int, timeout_ms: int) -> Mapping[str, PlainValue]:
    """The notes of a job's call about the job's end; see `terms_in`."""
    return {"ttl_ms": ttl_ms, "timeout_ms": timeout_ms}


def terms_in(kept: Mapping[str, PlainValue]) -> tuple[int, int]:
    """How long the answer is kept, and how long the job may take; in milliseconds, 0 for as long as it does."""
    ttl_ms, timeout_ms = kept.get("ttl_ms"), kept.get("timeout_ms")
    return ttl_ms if isinstance(ttl_ms, int) else 0, timeout_ms if isinstance(timeout_ms, int) else 0
