"""One generic handler, which takes the steps of a `Call` through the public SDK and records what it sees.

The argument of a call is the number of its copy. If it comes from a turn that wrote, it also names that turn's run. It
then proves that the write took effect, even after the state has expired.

This module also runs on earlier releases, so it passes an option only if the application uses it.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Protocol

from crdtmesh.sdk import (
    CallError,
    Context,
    JsonDocument,
    ORSet,
    Refused,
    Retry,
    RetryAfter,
    StatusError,
    System,
    action,
    applies,
    follows,
    listens,
)
from tests.applications.history import Attempt, History, Run, Unit
from tests.applications.program import (
    MESSAGES,
    NESTED,
    OWN_NODE,
    PER_NODE,
    STATELESS,
    Actor,
    Application,
    Call,
    Delete,
    Fail,
    Fault,
    Place,
    Read,
    Wait,
    Write,
)

SYSTEM = "generated"
DELAY_S = 2
NAMED_DELAY_S = 4_000
ATTEMPTS_MAX = 4
"""How often a client or a handler tries one call."""

# The note on an exception that a step has planned, or that is judged as the error of an `Attempt`.
_ACCOUNTED = "accounted for"

_OPTIONS: dict[str, dict[str, Any]] = {
    "stateless": {},
    "concurrent": {"concurrent": True},
    "set": {"state": ORSet},
    "document": {"state": JsonDocument},
    "single": {"state": dict},
    "history": {"state": dict, "history": "30d"},
    "projection": {"state": dict},
    "local": {"state": dict, "write": "local"},
    "available": {"state": dict, "placement": "available"},
    PER_NODE: {"state": dict, "per_node": True},
}


@dataclass
class Written:
    name: str


@dataclass
class Emitted:
    action: str
    argument: str


class Stage(Protocol):
    """What the handlers need from the place where they run."""

    application: Application
    history: History

    def now_s(self) -> float: ...
    async def wait(self, actor: Actor, duration_s: float) -> None: ...
    def strike(self, fault: Fault, run: Run, host: str) -> None: ...
    def wrote(self, actor: Actor, node: str) -> None: ...


def address(actor: Actor) -> tuple[str, str]:
    """Returns the name and the template by which an actor is called."""
    if actor.kind == PER_NODE:
        return OWN_NODE, actor.name
    return (f"{actor.name}-instance", actor.name) if actor.is_template else (actor.name, "")


@contextlib.contextmanager
def recorded(stage: Stage, unit: Unit, caller: str = "") -> Iterator[Attempt]:
    """Records the outcome of the request that the block makes."""
    attempt = Attempt(unit, caller, stage.now_s())
    stage.history.attempts.append(attempt)
    try:
        yield attempt
    except Exception as error:
        attempt.outcome = error.outcome if isinstance(error, CallError) else "unknown"
        attempt.error = type(error).__name__
        attempt.message = str(error)
        error.add_note(_ACCOUNTED)
        raise
    finally:
        attempt.ended_s = stage.now_s()
    if not attempt.error:
        attempt.outcome = "ok"


def text_of(argument: Any) -> str:
    """Returns the argument of a call. A projection forwards its whole event."""
    return argument["argument"] if isinstance(argument, dict) else argument


def write_in(value: object) -> str:
    """Returns the run that an argument or a result names, if any."""
    return value.partition(" ")[2] if isinstance(value, str) else ""


def system_of(stage: Stage, actors: Iterable[Actor], node: str, host: str) -> System:
    """Returns the system for one host."""
    system = System(SYSTEM)
    for actor in actors:
        methods = {"read": action(_reader(actor))}
        if actor.kind == "history":
            methods |= _appliers()
        for place in stage.application.places():
            if place.call.actor == actor.name:
                methods[place.call.action] = _method(place, _Handler(stage, place.call, node, host))
        options = _OPTIONS[actor.kind] | ({"ttl": actor.ttl_s} if actor.ttl_s else {})
        system.actor(actor.name, unnamed=actor.is_template, **options)(type(actor.name.upper(), (), methods))
    return system


def _writes(actor: Actor, ctx: Context) -> frozenset[str]:
    return frozenset(() if actor.kind in STATELESS else ctx.state)


def _reader(actor: Actor) -> Callable[..., Any]:
    def read(self, ctx: Context) -> list[str]:
        return sorted(_writes(actor, ctx))

    return read


def _appliers() -> dict[str, Callable[..., Any]]:
    def written(self, state: dict, event: Written) -> None:
        state[event.name] = 1

    def emitted(self, state: dict, event: Emitted) -> None:
        pass

    return {"written": applies(written), "emitted": applies(emitted)}


def _method(place: Place, handler: _Handler) -> Callable[..., Any]:
    call = place.call

    async def handle(self, ctx: Context, argument: Any) -> Any:
        return await handler.run(ctx, text_of(argument))

    async def project(self, ctx: Context, event: Emitted) -> Any:
        return await handler.run(ctx, event.argument) if event.action == call.action else None

    if call.by == "event":
        return follows(place.parent.call.actor, from_start=True)(project)
    if call.by in MESSAGES:
        listens(call.action, in_order=call.by == "ordered message")(handle)
    if call.policy is None:
        return action(handle)
    retry = Retry(call.policy.attempts, backoff=0.5, max_backoff=2, repeat_calls=call.policy.repeat_calls)
    return action(retry=retry)(handle)


class _Handler:
    def __init__(self, stage: Stage, call: Call, node: str, host: str) -> None:
        self._stage = stage
        self._call = call
        self._actor = stage.application.actor(call.actor)
        self._node = node
        self._host = host

    async def run(self, ctx: Context, argument: str) -> Any:
        stage = self._stage
        unit = Unit(self._call.action, int(argument.partition(" ")[0]))
        number = len(stage.history.runs_of(unit)) + 1
        saw = _writes(self._actor, ctx)
        run = Run(unit, f"{unit}#{number}", self._node, ctx.operation_id, write_in(argument), saw, stage.now_s())
        stage.history.runs.append(run)
        try:
            result = await self._take_steps(ctx, run, number)
        except BaseException as error:
            run.end = _end_by(error)
            run.raised_unknown = isinstance(error, CallError) and error.outcome == "unknown"
            if isinstance(error, Exception) and _ACCOUNTED not in getattr(error, "__notes__", ()):
                run.surprise = repr(error)
            raise
        finally:
            run.ended_s = stage.now_s()
        run.end = "returned"
        run.return_number = sum(each.end == "returned" for each in stage.history.runs)
        stage.wrote(self._actor, self._node)
        return result

    async def _take_steps(self, ctx: Context, run: Run, number: int) -> Any:
        is_first = run.unit.copy == 0 and number == 1
        result = f"{run.unit.copy} {run.name}" if Write() in self._call.steps else str(run.unit.copy)
        for step in self._call.steps:
            match step:
                case Write():
                    self._write(ctx, run.name)
                case Read():
                    return any(name.startswith(f"{Unit(step.action, run.unit.copy)}#") for name in run.saw)
                case Delete():
                    ctx.delete()
                case Wait() if is_first:
                    await self._stage.wait(self._actor, step.duration_s)
                case Fault() if is_first:
                    self._stage.strike(step, run, self._host)
                    await self._stage.wait(self._actor, 0.002)
                case Fail() if run.unit.copy == 0 and number <= step.times:
                    error = _error_of(step)
                    error.add_note(_ACCOUNTED)
                    raise error
                case Call() if step.by in NESTED:
                    for _ in range(step.times):
                        await self._call_and_catch(ctx, run, step)
                case Call():
                    for _ in range(step.times):
                        self._request(ctx, step, result)
        return result

    def _write(self, ctx: Context, name: str) -> None:
        if self._actor.kind == "set":
            ctx.state.add(name)
        elif self._actor.kind == "history":
            ctx.emit(Written(name))
        else:
            ctx.state[name] = 1

    def _request(self, ctx: Context, call: Call, argument: str) -> None:
        name, parent = address(self._stage.application.actor(call.actor))
        match call.by:
            case "pipe":
                ctx.pipe(name, call.action, argument, parent=parent)
            case "forward":
                ctx.forward(name, call.action, parent=parent)
            case "job":
                ctx.submit(name, call.action, argument, parent=parent)
            case "event":
                ctx.emit(Emitted(call.action, argument))
            case by if by in MESSAGES:
                ctx.broadcast(call.action, argument, keep=by != "plain message")
            case "delayed" if call.naming:
                call_id = f"{call.action} {argument}"
                if call.naming == "cancel and replace":
                    ctx.cancel_call(call_id)
                ctx.effect(name, call.action, argument, parent=parent, delay=NAMED_DELAY_S, call_id=call_id)
            case by:
                delay_s = DELAY_S if by == "delayed" else None
                ctx.effect(name, call.action, argument, parent=parent, keep=by == "durable", delay=delay_s)

    async def _call_and_catch(self, ctx: Context, run: Run, call: Call) -> None:
        try:
            await self._nested(ctx, run, call)
        except CallError as error:
            if call.catch == "retry" and error.outcome == "unknown" and await self._retry(ctx, run, call):
                return
            if call.undo is not None:
                await self._nested(ctx, run, call.undo)
            if call.catch != "ignore":
                raise

    async def _retry(self, ctx: Context, run: Run, call: Call) -> bool:
        for _ in range(ATTEMPTS_MAX - 1):
            await self._stage.wait(self._actor, 1)
            with contextlib.suppress(CallError):  # it is in the history
                await self._nested(ctx, run, call)
                return True
        return False

    async def _nested(self, ctx: Context, run: Run, call: Call) -> None:
        name, parent = address(self._stage.application.actor(call.actor))
        operation_id = call.action if call.by == "named" else ""
        proxy = ctx.actor(SYSTEM, name, parent=parent, timeout=call.timeout_s or None, operation_id=operation_id)
        with recorded(self._stage, Unit(call.action, run.unit.copy), run.name) as attempt:
            reply = await getattr(proxy, call.action)(str(run.unit.copy))
            attempt.result = write_in(reply)
            attempt.answer = reply if isinstance(reply, bool) else None


def _error_of(step: Fail) -> Exception:
    if step.how.startswith("retry in "):
        return RetryAfter(step.how.removeprefix("retry in "))
    return {"error": OSError("planned"), "refusal": Refused("planned"), "status": StatusError("unavailable")}[step.how]


def _end_by(error: BaseException) -> str:
    if isinstance(error, Refused):
        return "postponed" if error.reason == RetryAfter(1).reason else "refused"
    return "error" if isinstance(error, Exception) else "interrupted"
