"""Asyncio event loop in virtual time, one for each simulated process.

Production code that needs a loop (links, engine, actor hosts and their handlers) runs on it unchanged. All loops of a
run share one scheduler, so only one callback in the mesh runs at a time, in an order that the seed determines.

An idle process wakes shortly after an input and handles everything that has arrived by then. A busy real loop batches
in the same way, and group commit depends on it. A stopped process queues its inputs, and a killed process loses them.
Only the loop methods that production uses are implemented; the others raise.
"""

import asyncio
import contextlib
import contextvars
import math
import random
import socket
from asyncio import events, format_helpers
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from typing import Any, Final, Protocol

from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler

# Maximum delay before an idle process handles an input.
WAKE_NS_MAX: Final = MILLISECOND_NS
# Maximum duration of a job in a worker thread. Long enough for much to change meanwhile.
WORK_S_MAX: Final = 0.1
# The same limit after the faults have ended. A run may offload every message of 300 bytes, and a shard applies such
# messages one at a time. At `WORK_S_MAX` that is only 20 messages a second, which is not a healthy node.
HEALTHY_WORK_S_MAX: Final = 0.01
# Finished tasks are removed from the task list when it has grown to this length.
TASKS_RETAINED_MIN: Final = 64
# A coroutine that awaits while it is being closed must be closed again. No code nests deeper than this.
CLOSES_MAX: Final = 16


class Connected(Protocol):
    """A connection that has no protocol yet."""

    def attach(self, protocol: asyncio.Protocol) -> None:
        """Attaches the protocol."""
        ...


class Wires(Protocol):
    """The network that connects the loops of one run."""

    async def connect(self, loop: VirtualLoop, host: str) -> Connected:
        """Dials; see `asyncio.loop.sock_connect`."""
        ...

    def listen(self, loop: VirtualLoop, factory: Callable[[], asyncio.Protocol], host: str, port: int) -> Any:
        """Listens; see `asyncio.loop.create_server`."""
        ...


class Due(asyncio.TimerHandle):
    """A scheduled callback. Unlike asyncio's handles, it keeps no debug information.

    Attributes:
        callback: None once it is cancelled.
        args: the callback's arguments.
        context: the context that the callback runs in.
    """

    __slots__ = ("args", "callback", "context")

    def __init__(
        self,
        callback: Callable[..., Any],
        args: tuple[Any, ...],
        context: contextvars.Context | None,
        when: float = 0.0,
    ) -> None:
        self.callback: Callable[..., Any] | None = callback
        self.args = args
        self.context = contextvars.copy_context() if context is None else context
        self._when = when

    def cancel(self) -> None:
        """Cancels the callback. The scheduler's event remains and does nothing."""
        self.callback = None
        self.args = ()

    def cancelled(self) -> bool:
        """Whether it was cancelled."""
        return self.callback is None


class VirtualLoop(asyncio.AbstractEventLoop):
    """The event loop of one simulated process.

    Args:
        name: the process's name, for error messages.
        scheduler: provides virtual time.
        clock: the machine's clocks.
        rng: draws wake-up delays.
        failed: called for an uncaught exception, which fails the run.
        wires: the network, or None for a process that makes no connections.

    Attributes:
        lag_ns: extra duration of every loop iteration, which simulates a slow machine.
        work_s_max: the maximum duration of a job in the worker thread.
    """

    def __init__(
        self,
        name: str,
        *,
        scheduler: Scheduler,
        clock: MachineClock,
        rng: random.Random,
        failed: Callable[[str], None],
        wires: Wires | None = None,
    ) -> None:
        self.name = name
        self.lag_ns = 0
        self.work_s_max = WORK_S_MAX
        self._scheduler = scheduler
        self._clock = clock
        self._random = rng.random
        self._failed = failed
        self._wires = wires
        self._ready: deque[Due] = deque()
        self._tasks: list[asyncio.Task[Any]] = []
        self._tasks_max = TASKS_RETAINED_MIN
        self._connected: dict[socket.socket, Connected] = {}
        self._is_due = False
        self._is_gone = False
        self._stops = 0
        self._worked_until_s = 0.0

    # --- lifecycle

    @property
    def is_gone(self) -> bool:
        """Whether the process was killed."""
        return self._is_gone

    @property
    def is_stopped(self) -> bool:
        """Whether the process is paused."""
        return self._stops > 0

    def stop_for(self, duration_ns: int) -> None:
        """Pauses the process. Pauses may overlap."""
        self._stops += 1
        self._scheduler.after(duration_ns, self._continue)

    def kill(self) -> None:
        """Kills the process. Its coroutines are closed now, so that none of their code runs later."""
        self._is_gone = True
        self._ready.clear()
        running = events._get_running_loop()
        events._set_running_loop(self)
        ended = [task for task in self._tasks if task.done()]
        try:
            while self._tasks:  # closing a task may start others
                tasks, self._tasks = self._tasks, []
                for task in tasks:
                    if not task.done():
                        _take_exceptions(task)
                        _close(task)
            self._report_forgotten(ended)
            for sock in self._connected:
                sock.close()
        finally:
            events._set_running_loop(running)

    # --- asyncio's interface

    def time(self) -> float:
        """Returns the machine's monotonic time in seconds."""
        return self._clock.monotonic_ns() / SECOND_NS

    def call_soon(  # type: ignore[override]  # typeshed ties the arguments to the callback
        self, callback: Callable[..., Any], *args: Any, context: contextvars.Context | None = None
    ) -> asyncio.Handle:
        """Runs a callback in the next loop iteration."""
        due = Due(callback, args, context)
        if not self._is_gone:
            self._ready.append(due)
            if not self._is_due:
                self._is_due = True
                self._scheduler.after(int(self._random() * WAKE_NS_MAX) + self.lag_ns, self._turn)
        return due

    call_soon_threadsafe = call_soon  # type: ignore[assignment]  # there is one thread

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., Any], *args: Any, context: contextvars.Context | None = None
    ) -> asyncio.TimerHandle:
        """Runs a callback after `delay` seconds by the machine's clock."""
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., Any], *args: Any, context: contextvars.Context | None = None
    ) -> asyncio.TimerHandle:
        """Runs a callback when `time()` reaches `when`."""
        timer = Due(callback, args, context, when)
        self._schedule(timer)
        return timer

    def create_future(self) -> asyncio.Future[Any]:
        """A future of this loop."""
        return asyncio.Future(loop=self)

    def create_task(
        self,
        coro: Coroutine[Any, Any, Any] | Generator[Any, None, Any],
        **options: Any,
    ) -> asyncio.Task[Any]:
        """A task of this loop."""
        task = self._new_task(coro, **options)
        task._log_destroy_pending = False  # type: ignore[attr-defined]  # a kill is no mistake
        self._tasks.append(task)
        if len(self._tasks) >= self._tasks_max:
            self._tasks = [task for task in self._tasks if not task.done() or _is_forgotten(task)]
            self._tasks_max = max(TASKS_RETAINED_MIN, 2 * len(self._tasks))
        return task

    def run_in_executor(  # type: ignore[override]  # typeshed ties the arguments to the callback
        self, executor: Any, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        """Runs the function in a later loop iteration instead of a thread, which keeps runs repeatable.

        An explicit executor stands for the node's single worker thread: its jobs take time and run in order.
        """
        done = self.create_future()

        def work() -> None:
            if done.cancelled():
                return
            try:
                done.set_result(func(*args))
            except Exception as error:
                done.set_exception(error)

        if executor is None:
            self.call_soon(work)
        else:
            self._worked_until_s = max(self._worked_until_s, self.time() + self._random() * self.work_s_max)
            self.call_at(self._worked_until_s, work)
        return done

    async def getaddrinfo(self, host: Any, port: Any, **_: Any) -> list[Any]:
        """Resolves a host name to itself, because a simulated machine's name is its address."""
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (host, port))]

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        """Connects to another machine, ignoring the port. The socket only identifies the connection."""
        assert self._wires is not None
        self._connected[sock] = await self._wires.connect(self, address[0])

    async def create_connection(  # type: ignore[override]
        self, protocol_factory: Callable[[], asyncio.Protocol], *, sock: socket.socket
    ) -> Any:
        """Attaches a protocol to a connected socket."""
        transport, protocol = self._connected.pop(sock), protocol_factory()
        sock.close()
        transport.attach(protocol)
        return transport, protocol

    async def create_server(  # type: ignore[override]
        self,
        protocol_factory: Callable[[], asyncio.Protocol],
        host: str,
        port: int,
    ) -> Any:
        """Listens for connections on the simulated network."""
        assert self._wires is not None
        return self._wires.listen(self, protocol_factory, host, port)

    def get_debug(self) -> bool:
        """Returns False."""
        return False

    def is_running(self) -> bool:
        """Returns True until the process is killed."""
        return not self._is_gone

    def is_closed(self) -> bool:
        """Returns True once the process is killed."""
        return self._is_gone

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Fails the run because of an uncaught exception in this process."""
        error = context.get("exception")
        self._failed(f"{self.name}: {context.get('message')}: {error!r:.300}")

    # --- inside

    def _new_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        return asyncio.Task(coro, loop=self, **options)

    def _schedule(self, timer: Due) -> None:
        # The time in seconds must not be a rounding error short of the timer's, or its owner would set it forever.
        own_ns = math.ceil(timer.when() * SECOND_NS)
        while own_ns / SECOND_NS < timer.when():
            own_ns += 1 + (own_ns >> 52)
        self._scheduler.at(self._clock.scheduled_ns(own_ns), partial(self._fire, timer))

    def _fire(self, timer: Due) -> None:
        if timer.callback is None or self._is_gone:
            return
        if self._clock.monotonic_ns() < math.floor(timer.when() * SECOND_NS):
            self._schedule(timer)  # the clock has slowed down since
            return
        self._ready.append(timer)
        if not self._is_due:
            self._is_due = True
            self._scheduler.after(self.lag_ns, self._turn)

    def _turn(self) -> None:
        """Runs loop iterations until nothing is ready or another event is due."""
        if self._is_gone or self._stops:
            return  # if stopped, `_continue` runs the iteration that is due
        ready = self._ready
        events._set_running_loop(self)
        try:
            while ready:
                for _ in range(len(ready)):
                    due = ready.popleft()
                    if due.callback is not None:
                        try:
                            due.context.run(due.callback, *due.args)
                        except Exception as error:
                            self._raised(due, error)
                        if self._is_gone:
                            return
                if ready and (self.lag_ns or self._stops or self._scheduler.is_due):
                    break  # otherwise nothing can happen before this loop's next iteration
        finally:
            events._set_running_loop(None)
        self._is_due = bool(ready)
        if ready:
            self._scheduler.after(self.lag_ns, self._turn)

    def _report_forgotten(self, tasks: list[asyncio.Task[Any]]) -> None:
        """Reports unretrieved exceptions. asyncio would leave that to the garbage collector, which may run too late."""
        for task in filter(_is_forgotten, tasks):
            self.call_exception_handler(
                {"message": "Task exception was never retrieved", "exception": task.exception()}
            )

    def _raised(self, due: Due, error: Exception) -> None:
        source = format_helpers._format_callback_source(due.callback, due.args)
        self.call_exception_handler({"message": f"Exception in callback {source}", "exception": error})

    def _continue(self) -> None:
        self._stops -= 1
        if not self._stops and self._is_due and not self._is_gone:
            self._scheduler.after(0, self._turn)


def _is_forgotten(task: asyncio.Task[Any]) -> bool:
    """Whether a task has ended with an exception that nobody has retrieved."""
    return bool(task._log_traceback)


def _take_exceptions(task: asyncio.Task[Any]) -> None:
    """Retrieves the exceptions that a killed task would have retrieved later, as `gather` does when its tasks end.

    Any other exception is still reported, because nothing was waiting for it.
    """
    awaited = task._fut_waiter  # type: ignore[attr-defined]
    for future in (awaited, *getattr(awaited, "_children", ())):
        if future is not None and future.done() and not future.cancelled():
            future.exception()


def _close(task: asyncio.Task[Any]) -> None:
    """Closes a coroutine completely. Otherwise its remaining code would run when it is garbage-collected."""
    if (coroutine := task.get_coro()) is None:  # an eager task that has finished at once
        return
    for _ in range(CLOSES_MAX):
        with contextlib.suppress(RuntimeError):
            coroutine.close()
            return
