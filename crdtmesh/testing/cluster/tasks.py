"""Tasks, futures and timers whose order does not depend on memory addresses, and the end of a killed task."""

import asyncio
import contextvars
from typing import Any, Final, NamedTuple

from crdtmesh.testing.cluster.errors import Killed

# Code that catches `Killed` and awaits again gets it again, up to this often.
_THROWS_MAX: Final = 100


def resolve(future: asyncio.Future[Any], result: object = None, *, error: BaseException | None = None) -> None:
    """Gives a future of any process its outcome, in that process, unless it has one by then."""

    def set_outcome() -> None:
        if future.done():
            return
        if error is None:
            future.set_result(result)
        else:
            future.set_exception(error)

    future.get_loop().call_soon(set_outcome)


class NumberedTask(asyncio.Task[Any]):
    """A task whose position in a set does not depend on its address."""

    def __init__(self, coro: Any, *, number: int, context: contextvars.Context | None = None, **options: Any) -> None:
        self.number = number
        self.variables = contextvars.copy_context() if context is None else context
        super().__init__(coro, context=self.variables, **options)

    def __hash__(self) -> int:
        return self.number


class NumberedFuture(asyncio.Future[Any]):
    """A future whose position in a set does not depend on its address."""

    number: int

    def __hash__(self) -> int:
        return self.number


class Timer(NamedTuple):
    """A timer that the application waits for, with the task or else the thread that has set it."""

    when: float
    number: int
    due: asyncio.TimerHandle
    task: asyncio.Task[Any] | None
    thread: int


def throw_into(task: NumberedTask) -> None:
    """Throws into a coroutine until it ends. `close` would leave nested coroutines to the garbage collector."""
    coroutine: Any = task.get_coro()
    task._log_traceback = False
    try:
        for _ in range(0 if task.done() else _THROWS_MAX):
            task.variables.run(coroutine.throw, Killed())
    except KeyboardInterrupt:
        raise
    except BaseException:  # noqa: S110 - it has ended, and a dead process reports nothing
        pass
