# ruff: noqa: ASYNC109 - a timeout here says how long the caller is patient
"""Jobs, as their clients see them: a name by which any program asks for the outcome of a call."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator
from typing import Any, Final, NamedTuple, TypeVar

from crdtmesh.sdk.actors.call_options import answer_as
from crdtmesh.sdk.errors import CallError, CallTimeout, ConnectionLost, NodeDraining, NotConnected, error_for
from crdtmesh.sdk.modes import OfBoth, Runner, method, stream
from crdtmesh.sdk.transport.calls import error_code, outcome_of
from crdtmesh.sdk.transport.connection import Backoff
from crdtmesh.sdk.transport.times import seconds
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

Mode = TypeVar("Mode")

_WAIT_S: Final = 20.0
"""A node answers a waiting client at least so often, also when nothing happens: so a dead one is noticed."""

_TRANSIENT: Final = (CallTimeout, ConnectionLost, NodeDraining, NotConnected)


class JobStep(NamedTuple):
    """How far a job is, as its handler told by `ctx.progress(0.4, "sound")`.

    Attributes:
        fraction: from 0 to 1.
        text: the job's current step, in words.
    """

    fraction: float
    text: str

    def __str__(self) -> str:
        """Such as `40 % sound`."""
        return f"{self.fraction:.0%} {self.text}".replace("%", " %").rstrip()


class JobStatus(NamedTuple):
    """A job as it is now.

    Attributes:
        phase: "waiting" for its time or for room in a host, "running", "done" or "failed".
        step: the last step that its handler reported.
        node: that has it.
        actor, action: the target of the call; the actor as `SYSTEM/NAME`.
        error: why it failed; None otherwise.
    """

    phase: str
    step: JobStep
    node: str
    actor: str
    action: str
    error: CallError | None


class Job(OfBoth[Mode]):
    """A call whose answer is kept; any program finds it again by its id, `client.job(id)`.

    Attributes:
        id: its name in the mesh.
    """

    __slots__ = ("_returns", "_timeout_s", "_unary", "id")

    def __init__(self, unary: Unary, run: Runner | None, job: str, *, timeout_s: float, returns: Any = Any) -> None:
        self.id = job
        self._unary = unary
        self._run = run
        self._timeout_s = timeout_s
        self._returns = returns

    @method
    async def result(self, timeout: float | None = None) -> Any:
        """Waits for its answer, for as long as it takes; asked again, it is the same.

        Args:
            timeout: in seconds; `CallTimeout` when they are over, and the job goes on.

        Raises:
            CallError: it failed, as an awaited call does; `Refused` with the reason "cancelled" if somebody cancelled
                it. Or no node answered within the client's timeout, or knows the job.
            UnreadableAnswer: the answer can't be read, or is none of `returns`.
        """
        until_s = math.inf if timeout is None else asyncio.get_running_loop().time() + seconds("timeout", timeout)
        state = await self._next(None, until_s)
        while state.phase in ("waiting", "running"):
            state = await self._next(state, until_s)
        if state.phase == "failed":
            raise _error(state)
        return answer_as(state.answer.type_url, state.answer.value, self._returns, state.action)

    @stream
    async def progress(self) -> AsyncGenerator[JobStep, None]:
        """The steps that the handler reports, the last of each second; ends with the job, then `result` has the answer.

        Raises:
            CallError: no node answered within the client's timeout, or knows the job.
        """
        state = await self._next(None, math.inf)
        before = JobStep(0.0, "")
        while state.phase in ("waiting", "running"):
            if (step := JobStep(state.fraction, state.text)) != before:
                before = step
                yield step
            state = await self._next(state, math.inf)

    @method
    async def status(self) -> JobStatus:
        """How far it is.

        Raises:
            CallError: no node answered within the client's timeout, or knows the job.
        """
        state = await self._ask(actors_pb2.JobRequest(id=self.id))
        error = _error(state) if state.phase == "failed" else None
        actor = f"{state.actor.system}/{state.actor.name}"
        return JobStatus(state.phase, JobStep(state.fraction, state.text), state.node, actor, state.action, error)

    @method
    async def cancel(self) -> None:
        """Ends it wherever it runs: its handler is cancelled. One that has ended stays as it is.

        Raises:
            CallError: no node answered within the client's timeout, or knows the job.
        """
        await self._ask(actors_pb2.JobRequest(id=self.id, cancel=True))

    async def _next(self, known: actors_pb2.JobState | None, until_s: float) -> actors_pb2.JobState:
        """The job as it is, or once it is another than is known."""
        request = actors_pb2.JobRequest(id=self.id)
        if known is None:
            return await self._ask(request)
        left_s = until_s - asyncio.get_running_loop().time()
        if left_s <= 0:
            raise CallTimeout(f"job {self.id} is {known.phase} still; ask for its result later", outcome="unknown")
        request.seen, request.wait_ms = known.version, max(1, round(1_000 * min(left_s, _WAIT_S)))
        return await self._ask(request)

    async def _ask(self, request: actors_pb2.JobRequest) -> actors_pb2.JobState:
        state: actors_pb2.JobState = await persistent(self._unary, "Actors.Job", request, self._timeout_s)
        return state

    def __repr__(self) -> str:
        return f"<Job {self.id}>"


async def persistent(unary: Unary, name: str, request: Any, timeout_s: float) -> Any:
    """The answer to a request that may be sent twice, by the next node if one goes away.

    Raises:
        CallError: it was refused, or no node answered in time.
    """
    loop, backoff = asyncio.get_running_loop(), Backoff()
    wait_s = getattr(request, "wait_ms", 0) / 1_000
    until_s = loop.time() + timeout_s + wait_s
    while True:
        try:
            return await unary(name, request, max(0.001, until_s - loop.time()))
        except _TRANSIENT:
            pause_s = backoff.next_s()
            if loop.time() + pause_s >= until_s:
                raise
            await asyncio.sleep(pause_s)


def _error(state: actors_pb2.JobState) -> CallError:
    failure = state.failure
    return error_for(error_code(failure.code), failure.message, outcome_of(failure.outcome), failure.refusal)
