"""Fakes of outside services, whose calls take time, appear in the story and attract faults."""

import asyncio
import functools
import inspect
import time
from collections.abc import Callable
from typing import Any, Final

from crdtmesh.sdk.transport.in_process import running
from crdtmesh.testing.cluster.errors import Killed
from crdtmesh.testing.cluster.narration import raised
from crdtmesh.testing.cluster.simulation import TEST, Process, current
from crdtmesh.testing.cluster.story import shown
from crdtmesh.testing.cluster.tasks import resolve
from crdtmesh.testing.cluster.threads import own

# The range of the time that a request or a response travels.
_TRAVEL_S_MIN: Final = 0.001
_TRAVEL_S_MAX: Final = 0.02


class Outside:
    """Stands for a fake: it wraps the fake's methods, and passes its other attributes through."""

    def __init__(self, fake: object, name: str) -> None:
        vars(self).update(_fake=fake, _name=name)

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._fake, name)
        return wrapped(value, f"{self._name}.{name}") if callable(value) and not isinstance(value, type) else value

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._fake, name, value)

    def __repr__(self) -> str:
        return f"outside({self._name})"


def wrapped(function: Callable[..., Any], name: str) -> Callable[..., Any]:
    """Returns a function that calls a fake's function as a remote service."""

    def call(*arguments: Any, **named: Any) -> Any:
        if running.process is None:  # after the run
            return function(*arguments, **named)
        caller = _living_caller()
        caller.simulation.moment(caller, "outside", name)
        _travel(caller)
        text = f"  {name}({shown(*arguments, **named)})"
        try:
            result = function(*arguments, **named)
        except Exception as error:
            _respond(caller, name, f"{text} {raised(error)}")
            _travel(caller)
            raise
        _respond(caller, name, f"{text} -> {shown(result)}")
        _travel(caller)
        return result

    async def call_async(*arguments: Any, **named: Any) -> Any:
        caller = _living_caller()
        caller.simulation.moment(caller, "outside", name)
        text = f"  {name}({shown(*arguments, **named)})"
        response = caller.create_future()
        request = functools.partial(function, *arguments, **named)
        # The request leaves in the next loop iteration, so a crash can still lose it, and a pause can delay it.
        server = caller.simulation.processes[TEST]
        caller.call_soon(lambda: server.spawn(_serve(caller, name, request, text, response)))
        return await response

    return functools.wraps(function, updated=())(call_async if inspect.iscoroutinefunction(function) else call)


async def _serve(
    caller: Process, name: str, request: Callable[[], Any], text: str, response: asyncio.Future[Any]
) -> None:
    """Runs in the test's process, because a real request arrives even if its caller has given up or crashed."""
    await asyncio.sleep(_travel_s(caller))
    result = failure = None
    try:
        result = await request()
    except (Killed, KeyboardInterrupt):
        raise
    except BaseException as error:
        failure = error
    ending = f"-> {shown(result)}" if failure is None else raised(failure)
    _respond(caller, name, f"{text} {ending}", is_awaited=not response.done())
    await asyncio.sleep(_travel_s(caller))
    resolve(response, result, error=failure)


def _living_caller() -> Process:
    caller = current()
    if caller.is_gone:
        raise Killed  # the `finally` blocks of a process that has crashed must not reach the outside
    return caller


def _respond(caller: Process, name: str, text: str, *, is_awaited: bool = True) -> None:
    is_lost = caller.is_gone or not is_awaited
    caller.simulation.tell(caller.label, f"{text}, but the caller is gone" if is_lost else text)
    caller.simulation.moment(caller, "outside", name)


def _travel(caller: Process) -> None:
    """Lets a thread wait. On the event loop, a synchronous call takes no time."""
    if own.thread is not None:
        time.sleep(_travel_s(caller))


def _travel_s(caller: Process) -> float:
    return caller.entropy.uniform(_TRAVEL_S_MIN, _TRAVEL_S_MAX)
