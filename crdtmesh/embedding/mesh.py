"""`crdtmesh.embedded`: runs a node alongside your process, and returns a client for it.

    async with crdtmesh.embedded("home") as mesh:
        await mesh.invoke("home", "shopping", "add", "milk")

    with crdtmesh.embedded("home") as mesh:
        mesh.invoke("home", "shopping", "add", "milk")

The node is a child process, so your code can block or fork without making other nodes suspect it. It is shared by all
processes on this machine that use its name, and exits ten seconds after the last of them.
"""

import asyncio
import os
from datetime import timedelta
from types import TracebackType
from typing import Any, Final

from crdtmesh.common.durations import Duration, milliseconds, seconds
from crdtmesh.common.operating_system import require_unix
from crdtmesh.config.settings import NodeConfig
from crdtmesh.config.sources import load, settings_file, settings_of
from crdtmesh.embedding.attachment import Attachment
from crdtmesh.embedding.local_host import LocalHost
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.client.background import run_in_background
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.sync import Client as BlockingClient

# Free ports avoid conflicts with other nodes on this machine. Discovery is off unless the settings enable it.
_DEFAULTS: Final = {
    **dict.fromkeys(("gossip_port", "link_port", "grpc_port", "http_port", "join_port"), 0),
    "discovery": "none",
    "log_level": "warning",
}


def embedded(
    name: str | None = None, *, actors: System | str | None = None, timeout: Duration = 30.0, **settings: Any
) -> Embedded:
    """Starts or attaches to a node for this process; use it in `with` or `async with`.

    Args:
        name: the node's name. It has the same data as `crdtmesh up --name NAME`, and that node is used if it is
            running.
        actors: a `System` to serve inside this process, or `MODULE:SYSTEM` to serve in a separate host process.
            Changed code replaces the earlier host of the same actors once it has loaded: a `System` replaces a host in
            this process, and a module that of the embedded node. If the module fails, the error is logged and the
            earlier host stays. The new host has the environment of the longest-attached program that gave a module.
            Another process's module in another folder waits until the earlier programs have left. Without a module,
            a program has no influence on that host. The host of `crdtmesh up` is never replaced.
        timeout: the default timeout of a call, in seconds.
        settings: other node settings, such as `data_dir`, `bind` or `join`. They take precedence over `crdtmesh.toml`
            and the environment.

    Raises:
        ConfigError: a setting can't be used, or this is Windows, where nodes do not run.
        TypeError: `actors` is neither of the two.
    """
    require_unix("crdtmesh.embedded")
    if actors is not None and not isinstance(actors, System | str):
        raise TypeError(f"actors: expected a System, or the text 'module:system', got {actors!r:.64}")
    named = {
        **{key: _setting(key, value) for key, value in settings.items()},
        "name": name,
        "actors": actors if isinstance(actors, str) else None,
    }
    given = settings_of(named, "embedded")
    config = load(file=settings_file(), environment=os.environ, flags=given, defaults=_DEFAULTS)
    return Embedded(config, None if isinstance(actors, str) else actors, timeout)


def _setting(name: str, value: Any) -> Any:
    """Converts a duration to the unit at the end of its setting's name. Other values stay as they are."""
    if not (name.endswith(("_s", "_ms")) and isinstance(value, str | timedelta)):
        return value
    try:
        number = milliseconds(name, value) if name.endswith("_ms") else seconds(name, value)
    except ValueError:  # `settings_of` says what it expects
        return value
    return int(number) if number == int(number) else number


class Embedded:
    """A handle that keeps a node running during `with` or `async with`, or after `open`, and provides its client."""

    def __init__(self, config: NodeConfig, system: System | None, timeout: Duration) -> None:
        self._attachment = Attachment(config, brings_actors=system is not None)
        self._config = config
        self._opened_by = os.getpid()
        self._address = f"unix:{config.socket_path}"
        self._system = system
        self._timeout = seconds("timeout", timeout)
        self._client: Client | None = None
        self._blocking: BlockingClient | None = None
        self._host: LocalHost | None = None

    def _prepare(self) -> None:
        """Records the process that enters the handle, and replaces a closed attachment from an earlier use."""
        self._opened_by = os.getpid()
        if self._attachment.is_closed:
            self._attachment = Attachment(self._config, brings_actors=self._system is not None)
            self._client = self._blocking = self._host = None

    async def __aenter__(self) -> Client:
        self._prepare()
        try:
            await asyncio.to_thread(self._attachment.open)
            await self._serve()
        except BaseException:  # also on cancellation: the thread continues, and would keep the node running
            await self.__aexit__(None, None, None)
            raise
        self._client = Client(self._address, timeout=self._timeout)
        return await self._client.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            await self._stop_serving()
            if self._client is not None:
                await self._client.close()
        finally:
            self._attachment.close()

    def __enter__(self) -> BlockingClient:
        self._prepare()
        self._attachment.open()
        try:
            run_in_background(self._serve())
        except BaseException:
            self._attachment.close()
            raise
        self._blocking = BlockingClient(self._address, timeout=self._timeout)
        return self._blocking.__enter__()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if self._opened_by != os.getpid():
            return  # in a forked child; the host and the connections belong to the parent
        run_in_background(self._stop_serving())
        if self._blocking is not None:
            self._blocking.close()
        self._attachment.close()

    def open(self) -> BlockingClient:
        """Returns a blocking client that works until `close` or process exit; for notebooks and web workers."""
        return self.__enter__()

    def close(self) -> None:
        """Closes the client that `open` returned, and stops using the node."""
        self.__exit__(None, None, None)

    # --- actors in this process

    async def _serve(self) -> None:
        """Starts hosting the actors, and waits until the node has accepted them or the timeout has passed.

        Raises:
            DefinitionError, RegistrationRefused: the actors are invalid, or the node rejected them.
        """
        if self._system is not None:
            self._host = LocalHost(self._system, self._address)
            await self._host.started(self._timeout)

    async def _stop_serving(self) -> None:
        if self._host is not None:
            await self._host.stop()
