"""Fakes of outside services, whose calls take time, appear in the story and attract faults."""

import asyncio
import functools
import inspect
import operator
import time
from collections.abc import Callable
from types import FunctionType
from typing import Any, Final
from unittest.mock import NonCallableMock

from crdtmesh.sdk.transport.in_process import running
from crdtmesh.testing.cluster.errors import Killed
from crdtmesh.testing.cluster.narration import raised
from crdtmesh.testing.cluster.simulation import TEST, Process, current
from crdtmesh.testing.cluster.tasks import resolve
from crdtmesh.testing.cluster.threads import own

# The range of the time that a request or a response travels.
_TRAVEL_S_MIN: Final = 0.001
_TRAVEL_S_MAX: Final = 0.02


def outside(fake: Any, name: str) -> Any:
    """Wraps a mock, a function or any other object."""
    if _is_mock(fake):
        return _OutsideMock(fake, name or type(fake).__name__)
    if inspect.isroutine(fake):
        return wrapped(fake, name or fake.__name__)
    return Outside(fake, name or type(fake).__name__)


def _is_mock(value: object) -> bool:
    # For a function, `create_autospec` returns a real function that has the attributes of its mock.
    return isinstance(vars(value).get("mock") if type(value) is FunctionType else value, NonCallableMock)


class Outside:
    """Stands for a fake: it wraps the fake's methods, and passes its other attributes through."""

    def __init__(self, fake: object, name: str) -> None:
        super().__setattr__("_fake", fake)
        super().__setattr__("_name", name)

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._fake, name)
        if _is_mock(value):
            return _OutsideMock(value, f"{self._name}.{name}")
        return wrapped(value, f"{self._name}.{name}") if callable(value) and not isinstance(value, type) else value

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._fake, name, value._fake if isinstance(value, _OutsideMock) else value)

    def __delattr__(self, name: str) -> None:
        delattr(self._fake, name)

    def __repr__(self) -> str:
        return f"outside({self._name})"


def _passed(operation: Callable[..., Any]) -> Callable[..., Any]:
    """Returns a special method that applies an operation to the fake. Python does not ask `__getattr__` for those."""
    return lambda self, *arguments: operation(self._fake, *arguments)


class _OutsideMock(Outside):
    """Stands for a mock of `unittest.mock`. Its calls are remote, but its settings and assertions are not."""

    def __getattribute__(self, name: str) -> Any:
        fake = super().__getattribute__("_fake")
        if name in ("_fake", "_name"):
            return super().__getattribute__(name)
        # The mock's own interface, such as `side_effect`, `assert_called` or `__aenter__.return_value`.
        if type(fake) is FunctionType or hasattr(type(fake), name) or name.startswith("__"):
            return getattr(fake, name)
        return super().__getattr__(name)

    def __call__(self, /, *arguments: Any, **named: Any) -> Any:
        return wrapped(self._fake, self._name)(*arguments, **named)

    __eq__ = _passed(operator.eq)
    __hash__ = _passed(hash)
    __bool__ = _passed(bool)
    __len__ = _passed(len)
    __iter__ = _passed(iter)
    __aiter__ = _passed(aiter)
    __contains__ = _passed(operator.contains)
    __getitem__ = _passed(operator.getitem)
    __setitem__ = _passed(operator.setitem)
    __delitem__ = _passed(operator.delitem)
    __enter__ = _passed(lambda fake: fake.__enter__())
    __exit__ = _passed(lambda fake, *error: fake.__exit__(*error))
    __aenter__ = _passed(lambda fake: fake.__aenter__())
    __aexit__ = _passed(lambda fake, *error: fake.__aexit__(*error))


def wrapped(function: Callable[..., Any], name: str) -> Callable[..., Any]:
    """Returns a function that calls a fake's function as a remote service."""

    def call(*arguments: Any, **named: Any) -> Any:
        if running.process is None:  # after the run
            return function(*arguments, **named)
        caller = _living_caller()
        caller.simulation.moment(caller, "outside", name)
        _travel(caller)
        text = f"  {name}({caller.simulation.story.shown(*arguments, **named)})"
        try:
            result = function(*arguments, **named)
        except Exception as error:
            caller.simulation.findings.outside_errors[id(error)] = error
            _respond(caller, name, f"{text} {raised(error)}")
            _travel(caller)
            raise
        _respond(caller, name, f"{text} -> {caller.simulation.story.shown(result)}")
        _travel(caller)
        return result

    async def call_async(*arguments: Any, **named: Any) -> Any:
        caller = _living_caller()
        caller.simulation.moment(caller, "outside", name)
        text = f"  {name}({caller.simulation.story.shown(*arguments, **named)})"
        response = caller.create_future()
        request = functools.partial(function, *arguments, **named)
        # The request leaves in the next loop iteration, so a crash can still lose it, and a pause can delay it.
        server = caller.simulation.processes[TEST]
        caller.call_soon(lambda: server.spawn(_serve(caller, name, request, text, response)))
        return await response

    if _is_mock(function):
        return call_async if "await_count" in dir(function) else call
    return functools.wraps(function, updated=())(call_async if inspect.iscoroutinefunction(function) else call)


async def _serve(
    caller: Process, name: str, request: Callable[[], Any], text: str, response: asyncio.Future[Any]
) -> None:
    """Runs in the test's process, because a real request arrives even if its caller has given up or crashed."""
    await asyncio.sleep(_travel_s(caller))
    result = failure = None
    try:
        result = await request()
    except Killed, KeyboardInterrupt:
        raise
    except BaseException as error:
        failure = error
        caller.simulation.findings.outside_errors[id(error)] = error
    ending = f"-> {caller.simulation.story.shown(result)}" if failure is None else raised(failure)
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
