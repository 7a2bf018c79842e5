"""A simulated process: a virtual event loop with a name, a machine, entropy and threads."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import itertools
import math
import random
import sys
import threading
import warnings
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from heapq import heappop, heappush
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn, TypeVar, cast

from crdtmesh.sdk.transport.in_process import IS_POLLING, running
from crdtmesh.testing.cluster import narration, rpc
from crdtmesh.testing.cluster.errors import Killed, NotSimulated, location, stack_of
from crdtmesh.testing.cluster.stdlib import USE_A_FAKE
from crdtmesh.testing.cluster.threads import LockstepThread
from crdtmesh.testing.cluster.world.loop import HEALTHY_WORK_S_MAX, Due, VirtualLoop
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS

if TYPE_CHECKING:
    from crdtmesh.testing.cluster.simulation import Machine, Simulation

T = TypeVar("T")

# Code that catches `Killed` and awaits again gets it again, up to this often.
_THROWS_MAX: Final = 100
# After this many loop iterations without a rest, each takes a millisecond. Otherwise time would stand still for code
# that waits in a loop of `asyncio.sleep(0)`.
_SPINS_MAX: Final = 1_000


def current() -> Process:
    """Returns the process whose code is running.

    Raises:
        RuntimeError: there is none.
    """
    if not isinstance(running.process, Process):
        raise RuntimeError("this works only inside a simulated test")  # noqa: TRY004 - no argument is wrong
    return running.process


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


class _Task(asyncio.Task[Any]):
    """A task whose position in a set does not depend on its address."""

    def __init__(self, coro: Any, *, loop: Process, context: contextvars.Context | None = None, **options: Any) -> None:
        self.number = next(loop.numbers)
        self.variables = contextvars.copy_context() if context is None else context
        super().__init__(coro, loop=loop, context=self.variables, **options)

    def __hash__(self) -> int:
        return self.number


class _Future(asyncio.Future[Any]):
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


class Process(VirtualLoop):
    """A node, a host, a program or the test. The loop's `name` is its machine's address, by which the network routes.

    Attributes:
        label: the name by which the test and the story know the process.
        entropy: the source of `os.urandom`.
        handlers: the calls whose handlers are running.
        spared_handlers: how many of them must not be interrupted by the seed.
        on_crash: called when the process is killed, before any of its `finally` blocks.
        paused_until_ns: the scheduler's time at which a pause ends; None if there is no pause.
    """

    def __init__(self, simulation: Simulation, machine: Machine, label: str, *, is_node: bool = False) -> None:
        stream = partial(simulation.streams.stream, label, next(simulation.starts))
        super().__init__(
            machine.address,
            scheduler=simulation.scheduler,
            clock=machine.clock,
            rng=stream("loop"),
            failed=simulation.fail,
        )
        self.work_s_max = HEALTHY_WORK_S_MAX
        self.simulation: Simulation = simulation
        self.machine = machine
        self.label = label
        self.is_node = is_node
        self.entropy: random.Random = stream("entropy")
        self.numbers: Iterator[int] = itertools.count()
        self.threads: dict[threading.Thread, LockstepThread] = {}
        self.handlers: list[str] = []
        self.spared_handlers: int = 0
        self.on_crash: list[Callable[[], None]] = []
        self.paused_until_ns: int | None = None
        self._blocked_until_ns = 0
        self._timers: list[Timer] = []
        self._spins = 0
        self.lag_ns = 0 if is_node else 1  # any lag makes `_turn` return after each iteration

    def spawn(self, coro: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task that inherits no context variables from the running code."""
        return self.create_task(coro, context=self.simulation.context.copy())

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Runs a block as code of this process."""
        before, loop = running.process, asyncio._get_running_loop()
        running.process = self
        asyncio._set_running_loop(self)
        try:
            yield
        finally:
            running.process = before
            asyncio._set_running_loop(loop)

    # --- time

    def monotonic_ns(self) -> int:
        """Returns the time that `time.monotonic_ns` shows."""
        return self._clock.monotonic_ns() + self._blocked_ns()

    def block_loop(self, duration_ns: int) -> None:
        """Simulates `time.sleep` on the event loop: the clocks jump now, and the process is then paused as long."""
        self._blocked_until_ns = self._scheduler.now_ns + self._blocked_ns() + duration_ns
        self.pause(self._blocked_ns())
        self.simulation.wall.show(self._clock.wall_ms() + self._blocked_ns() // MILLISECOND_NS)

    def pause(self, duration_ns: int) -> None:
        """Freezes the process, unless it is already frozen for longer."""
        if self.paused_until_ns is None:
            self._stops += 1
        self.paused_until_ns = max(self.paused_until_ns or 0, self._scheduler.now_ns + duration_ns)
        self._scheduler.after(duration_ns, self._end_pause_if_due)

    def resume(self) -> None:
        """Ends a pause early. The process's own `time.sleep` goes on, because its clocks must not run backwards."""
        if self.paused_until_ns is not None:
            self.paused_until_ns = self._blocked_until_ns
            self._end_pause_if_due()

    def timers(self) -> list[Timer]:
        """Returns the timers that are set, except those of polls, as a heap whose first one is still due."""
        timers = self._timers
        while timers and (timers[0].due.cancelled() or timers[0].when < self.time()):
            heappop(timers)
        return timers

    @property
    def is_busy(self) -> bool:
        """Whether a callback is ready to run."""
        return bool(self._ready)

    # --- the end

    def crash(self) -> None:
        """Kills the process. Its `finally` blocks still run in `unwind`, so it first loses its connections."""
        self._is_gone = True
        for callback in self.on_crash:
            callback()
        for fabric in self.simulation.fabrics.values():
            for side in fabric.sides_of(self):
                side.lose(None)
            fabric.killed(self)

    def unwind(self) -> None:
        """Ends the threads and coroutines of a process that has crashed. None of its code may be on the stack."""
        with self.entered(), warnings.catch_warnings():
            warnings.filterwarnings("ignore", "coroutine .* was never awaited")
            # A thread that is blocked comes last, because one of the others may hold its lock.
            blocked = self.simulation.running_thread
            with self.simulation.watchdog.excused():
                for each in sorted(self.threads.values(), key=lambda each: each.thread is blocked):
                    each.unwind()
            while self._tasks:
                _throw_into(cast("_Task", self._tasks.pop()))
            self.kill()

    def forgotten_errors(self) -> list[BaseException]:
        """Returns the exceptions of the tasks that nobody has awaited."""
        return [error for task in self._tasks if task._log_traceback and (error := task.exception()) is not None]

    # --- the SDK's `SimulatedProcess`

    async def open_channel(self, address: str, timeout_s: float) -> rpc.Channel:
        """Connects to a node."""
        return await rpc.connect(self, address, timeout_s)

    def observe(self, stream: Any) -> None:
        """Makes the calls of a `NodeStream` appear in the story and attract faults."""
        narration.narrate_calls(self, stream)

    def refuse(self, what: str, remedy: str) -> NoReturn:
        """Fails the run, also if the application catches the exception."""
        error = NotSimulated(f"{self.label}: {what} is not simulated; {remedy}")
        error.add_note(f"The process was in {location(stack_of(sys._getframe()))}.")
        if not self.is_gone:
            self.simulation.errors.append(error)
        raise error

    # --- asyncio's interface

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., Any], *args: Any, context: contextvars.Context | None = None
    ) -> asyncio.TimerHandle:
        """Sets a timer. Idle time is skipped only up to the application's next timer."""
        if when == math.inf:
            return Due(callback, args, context, when)
        due = super().call_at(when, callback, *args, context=context)
        if not (self.is_node or IS_POLLING.get()):
            timer = Timer(when, next(self.numbers), due, asyncio.current_task(self), threading.get_ident())
            heappush(self._timers, timer)
        return due

    def create_future(self) -> asyncio.Future[Any]:
        """A future of this loop."""
        future = _Future(loop=self)
        future.number = next(self.numbers)
        return future

    def get_task_factory(self) -> None:
        """Returns None. anyio asks before it starts a task."""

    def run_in_executor(  # type: ignore[override]
        self, executor: Any, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        """Runs the application's function in a new thread. A node's functions never wait, and need none."""
        if self.is_node:
            return super().run_in_executor(executor, func, *args)
        done = self.create_future()

        def work() -> None:
            try:
                resolve(done, func(*args))
            except BaseException as error:  # as an executor does
                resolve(done, error=error)

        threading.Thread(target=work, name="crdtmesh executor").start()
        return done

    async def sock_connect(self, sock: Any, address: Any) -> None:
        """Connects a node to another node."""
        self._require_node(address)
        self._connected[sock] = await self.simulation.fabric(address[1]).connect(self, address[0])

    async def create_connection(  # type: ignore[override]
        self, protocol_factory: Any, host: str = "", port: int = 0, *, sock: Any = None, **_: Any
    ) -> Any:
        """Connects a node to another node, or attaches a protocol to the result of `sock_connect`."""
        self._require_node((host, port))
        if sock is not None:
            return await super().create_connection(protocol_factory, sock=sock)
        transport = await self.simulation.fabric(port).connect(self, host)
        protocol = protocol_factory()
        transport.attach(protocol)
        return transport, protocol

    async def create_server(  # type: ignore[override]
        self, protocol_factory: Any, host: str = "", port: int = 0, *, sock: Any = None, **_: Any
    ) -> Any:
        """Lets a node listen. In place of a bound socket, `sock` is its address."""
        self._require_node((host, port))
        host, port = sock or (host, port)
        return self.simulation.fabric(port).listen(self, protocol_factory, host, port)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Fails the run for an uncaught exception. An application's future that nobody awaits does no harm."""
        if not self.is_gone and (self.is_node or "future" not in context):
            self.simulation.fail(f"{self.label}: {context.get('message')}", context.get("exception"))

    def _refuse_io(self, *arguments: Any, **_: Any) -> NoReturn:
        self.refuse("real I/O on the event loop (a socket, pipe, subprocess or signal)", USE_A_FAKE)

    add_reader = add_writer = add_signal_handler = _refuse_io  # type: ignore[assignment]
    subprocess_exec = subprocess_shell = _refuse_io
    create_unix_connection = create_unix_server = create_datagram_endpoint = _refuse_io
    connect_read_pipe = connect_write_pipe = sock_accept = sock_recv = sock_recv_into = sock_sendall = _refuse_io

    # --- inside

    def _new_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        return _Task(coro, loop=self, **options)

    def _require_node(self, address: object) -> None:
        if not self.is_node:
            self.refuse(f"a real socket for {address!r:.100}", USE_A_FAKE)

    def _blocked_ns(self) -> int:
        return max(0, self._blocked_until_ns - self._scheduler.now_ns)

    def _end_pause_if_due(self) -> None:
        if self.paused_until_ns is not None and self.paused_until_ns <= self._scheduler.now_ns:
            self.paused_until_ns = None
            self._continue()

    def _schedule(self, timer: Due) -> None:
        # The time in seconds must not be a rounding error short of the timer's, or its owner would set it forever.
        own_ns = math.ceil(timer.when() * SECOND_NS)
        while own_ns / SECOND_NS < timer.when():
            own_ns += 1 + (own_ns >> 52)
        self._scheduler.at(self._clock.scheduled_ns(own_ns), partial(self._fire, timer))

    def _turn(self) -> None:
        running.process = self
        self.simulation.wall.show(self._clock.wall_ms())
        try:
            super()._turn()
        except Killed:
            pass  # the running code has crashed its own process
        finally:
            running.process = None
        if not self.is_node:
            self._spins = self._spins + 1 if self._ready else 0
            self.lag_ns = MILLISECOND_NS if self._spins > _SPINS_MAX else 1


def _throw_into(task: _Task) -> None:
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
