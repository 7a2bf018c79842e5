"""Start of a node's own actors (`--actors` and `--host-command`): from their processes to their registration."""

import asyncio
import logging
import math
import secrets
import time
from collections.abc import Callable
from typing import Any, Final, TypeVar

from crdtmesh.config.settings import NodeConfig
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.own_host import OwnHost, OwnHosts
from crdtmesh.errors import StartError
from crdtmesh.node.actors.command_host import CommandHost
from crdtmesh.node.actors.host_process import HostProcess
from crdtmesh.node.actors.supervisor import Supervisor
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

TIMEOUT_S: Final = 20.0
"""How long a node waits for the import of its own actors, and again for their registration, before it goes on.

If the import times out, the node does not wait for the registration. The wait must end, because another node may have a
conflicting definition of an actor and only stop once this node is ready.
"""

_UNREGISTERED: Final = "it has not registered its actors"
_COMMAND_UNREGISTERED: Final = f"{_UNREGISTERED}; it must connect to CRDTMESH_ENDPOINT"

Host = TypeVar("Host", bound=HostProcess)


class OwnActors:
    """The actors that a node hosts in child processes. If it has none, no method waits.

    If the actors fail at the start, a node that is alone exits, because the person who started it is the one to know. A
    member of a mesh keeps serving its state and its vote, but is not ready until the actors run.

    Args:
        on_refused: called when the node should exit because its actors can't be loaded, or were rejected.
        make_host: creates the supervisor of the Python host, from the arguments of `HostProcess`.

    Attributes:
        are_awaited: the start is still waiting for the actors to register.
        refusal: the error message for actors that can't be hosted.
    """

    def __init__(
        self, config: NodeConfig, *, on_refused: Callable[[], None], make_host: Callable[..., HostProcess] = HostProcess
    ) -> None:
        self.are_awaited = config.starts_hosts
        self.refusal = f"--actors {config.actors}: the actors can't be hosted; the reason is in the log above"
        self._is_refused = False
        self._is_late = False
        self._has_peers: Callable[[], bool] = bool
        self._knows_peers = asyncio.Event()
        self._on_refused = on_refused
        self._changed = asyncio.Event()
        self._stopping_s: float | None = None
        self._engine: Engine | None = None
        self._host: HostProcess | None = None
        self._registrations = OwnHosts()
        self._commands = dict(self._command_host(command, config) for command in config.host_command)
        if config.actors is not None:
            self._registrations.python = OwnHost()
            self._host = make_host(
                config.actors,
                on_refused=self._refused,
                has_registered=self._has_registered,
                keeps_trying=self._keeps_trying,
                **_host_options(config),
            )

    @property
    def problem(self) -> str:
        """The warning for actors that should be running and are not; otherwise empty."""
        if self._engine is None or self._stopping_s is not None:
            return ""
        problems = []
        for host, seen in self._hosts().items():
            reason = seen.refusal or host.failure
            if not seen.streams and (reason or not self.are_awaited):
                unregistered = _COMMAND_UNREGISTERED if host in self._commands else _UNREGISTERED
                problems.append(Condition.ACTORS_NOT_RUNNING.says(actors=host.name, reason=reason or unregistered))
        return "; ".join(problems)

    def start(self) -> None:
        """Starts the Python host, which imports the actors and then waits for `release`."""
        if self._host is not None:
            self._host.start()

    async def tried(self, *, is_stopping: Callable[[], bool], has_peers: Callable[[], bool] = bool) -> None:
        """Waits until the actors are imported, the node is asked to stop, or `TIMEOUT_S` has passed.

        An import may take minutes, or may itself need the mesh. The node then joins without waiting for it.

        Raises:
            StartError: the actors can't be imported.
        """
        self._has_peers = has_peers
        self._knows_peers.set()
        if self._host is None:
            return
        imported = asyncio.create_task(self._host.tried())
        imported.add_done_callback(lambda _: self.changed())
        await self._wait(imported.done, is_stopping)
        imported.cancel()
        self._check()

    def release(self, engine: Engine) -> None:
        """Lets the Python actors register. Commands start only now, because they cannot be told to wait."""
        self._engine = engine
        engine.own_hosts = self._registrations
        for command in self._commands:
            command.start()
        if self._host is not None:
            self._host.release()

    async def arrive(self, *, is_stopping: Callable[[], bool]) -> None:
        """Waits until the actors are registered, the node is asked to stop, or `TIMEOUT_S` has passed.

        Raises:
            StartError: the node rejected the actors.
        """
        if self.are_awaited:
            await self._wait(lambda: all(seen.streams for seen in self._hosts().values()), is_stopping)
        self._check()
        self.are_awaited = False

    async def adopt(self, config: NodeConfig, make_host: Callable[..., Host]) -> Host | None:
        """Starts a host for `config.actors` on a running node that has none, and waits for it as `arrive` does.

        Returns the host, or None if the actors can't be loaded or are rejected. The node keeps running in both cases.
        """
        engine, refused, waited = self._engine, asyncio.Event(), asyncio.Event()
        if engine is None or self._host is not None or self._stopping_s is not None:
            return None

        def on_refused() -> None:
            refused.set()
            self.changed()

        # After the wait, nobody could be told of a refusal, so the host is restarted like one that has run.
        host = make_host(config.actors, on_refused=on_refused, has_registered=waited.is_set, **_host_options(config))
        self._host, self._is_late = host, False
        seen = self._registrations.python = OwnHost()
        host.release()
        host.start()
        await self._wait(lambda: refused.is_set() or seen.streams > 0, lambda: self._stopping_s is not None)
        waited.set()
        if refused.is_set():
            self._host = self._registrations.python = None
            return None
        return host

    def announced(self) -> None:
        """Allows the actors to use standard output. Called after the node has printed that it is ready."""
        if self._host is not None:
            self._host.announced()

    def changed(self) -> None:
        """Wakes the node's startup if it is waiting for the actors, so that it checks their state again."""
        self._changed.set()

    def stopping(self) -> None:
        """Starts the drain timeout of the child's turns when the node is first asked to stop.

        The child shares this timeout with the node's drain instead of getting a second one. Container runtimes kill
        after ten seconds, and the other nodes are notified only after the child has exited.
        """
        if self._stopping_s is None:
            self._stopping_s = time.monotonic()
        self._changed.set()

    def hurry(self) -> None:
        """Ends the child's drain timeout, so that `stop` gives the child only `STOP_TIMEOUT_S_MIN`."""
        self._stopping_s = -math.inf

    async def stop(self) -> None:
        """Ends the child processes, all at the same time; stopping twice is harmless."""
        waited_s = 0.0 if self._stopping_s is None else time.monotonic() - self._stopping_s
        await asyncio.gather(*(host.stop(waited_s=waited_s) for host in self._hosts()))

    def _hosts(self) -> dict[Supervisor, OwnHost]:
        if self._host is None or self._registrations.python is None:
            return self._commands
        return {self._host: self._registrations.python, **self._commands}

    def _command_host(self, command: str, config: NodeConfig) -> tuple[Supervisor, OwnHost]:
        command_id = secrets.token_hex(8)  # random, so that a host of the node's previous run does not count
        seen = self._registrations.commands[command_id] = OwnHost()

        def on_refused() -> None:
            self.refusal = f"--host-command {command!r} has registered no actors: {seen.refusal or host.failure}"
            self._refused()

        host = CommandHost(
            command,
            command_id,
            socket=config.socket_path,
            stop_timeout_s=config.drain_timeout_s,
            on_refused=on_refused,
            has_registered=lambda: seen.has_registered,
            keeps_trying=self._keeps_trying,
        )
        return host, seen

    async def _wait(self, is_over: Callable[[], bool], is_stopping: Callable[[], bool]) -> None:
        until_s = time.monotonic() + TIMEOUT_S
        while not (self._is_late or is_over() or is_stopping()):
            self._changed.clear()
            try:
                await asyncio.wait_for(self._changed.wait(), until_s - time.monotonic())
            except TimeoutError:
                self._is_late = True
                logs.event(_LOG, logging.WARNING, "host.late", waited_s=TIMEOUT_S)

    async def _keeps_trying(self) -> bool:
        await self._knows_peers.wait()
        if not self._has_peers():
            return False
        self._is_late = True  # so that the start stops waiting for the actors
        self.changed()
        return True

    def _has_registered(self) -> bool:
        if self._registrations.python is not None and self._registrations.python.has_registered:
            return True
        return self._engine is not None and not self._engine.runtime.startup.awaits_host

    def _refused(self) -> None:
        self._is_refused = True
        self._on_refused()

    def _check(self) -> None:
        if self._is_refused:
            raise StartError(self.refusal)


def _host_options(config: NodeConfig) -> dict[str, Any]:
    return {
        "socket": config.socket_path,
        "log_level": config.log_level,
        "stop_timeout_s": config.drain_timeout_s,
        "follows_files": config.reload,
    }
