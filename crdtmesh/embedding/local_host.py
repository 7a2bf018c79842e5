"""The host of `embedded(actors=system)`, which runs inside the program.

A notebook cell that is run again declares its actors again and opens another handle, without closing the first. The
earlier host would keep its activations, so the new host replaces it.
"""

import asyncio
import concurrent.futures
import contextlib
import inspect
import logging
from collections.abc import Iterator
from typing import Final

from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.host.host import Host

log = logging.getLogger("crdtmesh.embedded")

_running: Final[list[LocalHost]] = []
"""The hosts of this process, oldest first. Each removes itself when it ends."""


class LocalHost:
    """Hosts a system on the current event loop, from its creation until `stop` or its replacement."""

    def __init__(self, system: System, address: str) -> None:
        self._host = Host(system, address)
        self._predecessors = [each for each in list(_running) if self._supersedes(each._host)]
        self._ended: concurrent.futures.Future[None] = concurrent.futures.Future()
        self._task = asyncio.create_task(self._host.run(), name="crdtmesh-host")
        self._task.add_done_callback(self._end)
        self._starting = asyncio.create_task(self._take_over())
        _running.append(self)

    async def started(self, timeout_s: float) -> None:
        """Waits until this host serves the actors, or the timeout has passed.

        Raises:
            DefinitionError, RegistrationRefused: the actors or their lifespan failed, or the node rejected them.
        """
        await asyncio.wait([self._starting, self._task], timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        if self._task.done():
            self._task.result()
        self._task.add_done_callback(_log_failure)

    async def stop(self) -> None:
        """Lets running turns and jobs finish, and waits until the host has ended."""
        self._host.stop()
        await asyncio.wait([self._task])

    async def _take_over(self) -> None:
        await self._host.answered.wait()
        for earlier in self._predecessors:
            if dropped := sorted(earlier._host.system.actors.keys() - self._host.system.actors.keys()):
                log.warning("embedded.actors_dropped actors=%s; the new system does not declare them", dropped)
            with contextlib.suppress(RuntimeError):  # its loop is closed
                earlier._task.get_loop().call_soon_threadsafe(earlier._host.stop)
                await asyncio.shield(asyncio.wrap_future(earlier._ended))
        self._predecessors.clear()
        # If another host has conflicting definitions, the registration waits until that host has left.
        await self._host.registered.wait()

    def _supersedes(self, other: Host) -> bool:
        return other.endpoint == self._host.endpoint and redefines(self._host.system, other.system)

    def _end(self, _: asyncio.Task[None]) -> None:
        _running.remove(self)
        self._starting.cancel()
        self._ended.set_result(None)


def redefines(new: System, old: System) -> bool:
    """Returns whether a system declares an actor of another system with other code."""
    shared = new.actors.keys() & old.actors.keys()
    return new.name == old.name and any(
        _identity(new.actors[name].actor_class) != _identity(old.actors[name].actor_class) for name in shared
    )


def _identity(actor_class: type) -> list[int]:
    """Identifies the code of a class, and the values that it has captured.

    A factory that is called twice makes two classes from the same code objects, whereas a cell is compiled again.
    """
    return [id(part) for base in actor_class.__mro__ for part in _parts(base)]


def _parts(base: type) -> Iterator[object]:
    for name, member in vars(base).items():
        if inspect.isfunction(member) and inspect.isfunction(function := inspect.unwrap(member)):
            yield function.__code__
            for cell in function.__closure__ or ():
                with contextlib.suppress(ValueError):  # the variable is not assigned yet
                    yield cell.cell_contents
        elif not name.startswith("_"):
            yield member


def _log_failure(hosting: asyncio.Task[None]) -> None:
    """Logs the error that ended the hosting, such as a restarted node's refusal. The user's process continues."""
    if not hosting.cancelled() and (error := hosting.exception()) is not None:
        log.error("host.refused reason=%s", error)
