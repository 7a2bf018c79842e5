"""A process in which a production `Node` can run, in users' simulated clusters and in the project's own simulator."""

import asyncio
import contextlib
import itertools
import random
from collections.abc import Callable, Iterator, Mapping
from typing import Any, cast

from crdtmesh.sdk.transport.in_process import SimulatedProcess, running
from crdtmesh.testing.cluster.stdlib import WallClock
from crdtmesh.testing.cluster.tasks import NumberedFuture, NumberedTask, throw_into
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.tcp import TcpFabric


class BaseProcess(VirtualLoop):
    """An event loop whose code sees its machine's clocks, entropy and TCP ports, while `stdlib.replaced` is active.

    Args:
        fabrics: the TCP connections of all machines, by port.

    Attributes:
        entropy: the source of `os.urandom`.
        on_crash: called when the process is killed, before any of its `finally` blocks.
    """

    def __init__(
        self, name: str, *, wall: WallClock, entropy: random.Random, fabrics: Mapping[int, TcpFabric], **options: Any
    ) -> None:
        super().__init__(name, **options)
        self.entropy = entropy
        self.numbers: Iterator[int] = itertools.count()
        self.on_crash: list[Callable[[], None]] = []
        self._wall = wall
        self._fabrics = fabrics

    def fabric(self, port: int) -> TcpFabric:
        """Returns the TCP connections to one port of all machines."""
        return self._fabrics[port]

    def route(self, host: str) -> str:
        """Returns the name under which the network knows the machine with an IP address."""
        return host

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Runs a block as code of this process."""
        before, loop = running.process, asyncio._get_running_loop()
        running.process = cast("SimulatedProcess", self)
        asyncio._set_running_loop(self)
        try:
            yield
        finally:
            running.process = before
            asyncio._set_running_loop(loop)

    def crash(self) -> None:
        """Kills the process. Its `finally` blocks still run in `unwind`, so it first loses its connections."""
        self._is_gone = True
        for callback in self.on_crash:
            callback()
        for fabric in self._fabrics.values():
            for side in fabric.sides_of(self):
                side.lose(None)
            fabric.killed(self)

    def unwind(self) -> None:
        """Ends the coroutines of a process that has crashed. None of its code may be on the stack."""
        with self.entered():
            while self._tasks:
                throw_into(cast("NumberedTask", self._tasks.pop()))
            self.kill()

    # --- asyncio's interface

    def create_future(self) -> asyncio.Future[Any]:
        """A future of this loop."""
        future = NumberedFuture(loop=self)
        future.number = next(self.numbers)
        return future

    async def sock_connect(self, sock: Any, address: Any) -> None:
        """Connects a node to another node."""
        self._require_node(address)
        self._connected[sock] = await self.fabric(address[1]).connect(self, self.route(address[0]))

    async def create_connection(  # type: ignore[override]
        self, protocol_factory: Any, host: str = "", port: int = 0, *, sock: Any = None, **_: Any
    ) -> Any:
        """Connects a node to another node, or attaches a protocol to the result of `sock_connect`."""
        self._require_node((host, port))
        if sock is not None:
            return await super().create_connection(protocol_factory, sock=sock)
        transport = await self.fabric(port).connect(self, self.route(host))
        protocol = protocol_factory()
        transport.attach(protocol)
        return transport, protocol

    async def create_server(  # type: ignore[override]
        self, protocol_factory: Any, host: str = "", port: int = 0, *, sock: Any = None, **_: Any
    ) -> Any:
        """Lets a node listen. In place of a bound socket, `sock` is its address."""
        self._require_node((host, port))
        host, port = sock or (host, port)
        return self.fabric(port).listen(self, protocol_factory, self.route(host), port)

    # --- inside

    def _require_node(self, address: object) -> None:
        """Raises in a process that may not use sockets."""

    def _new_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        return NumberedTask(coro, number=next(self.numbers), loop=self, **options)

    def _turn(self) -> None:
        running.process = cast("SimulatedProcess", self)
        self._wall.show(self._clock.wall_ms())
        try:
            super()._turn()
        finally:
            running.process = None
