"""Finds or starts the node of a data directory, and keeps it running for as long as this process uses it.

All workers on a machine that name the same data directory share its node. The first worker takes the start lock and
passes it to the child process. The other workers wait for the lock, and then find the node ready. If the node dies, its
users see their connections close, and the first of them starts a new node on the same data.
"""

import contextlib
import json
import logging
import os
import socket
import subprocess
import threading
import time
from pathlib import Path
from typing import Final

from crdtmesh.common.operating_system import lock_file, unlock_file
from crdtmesh.config.settings import NodeConfig
from crdtmesh.embedding.program import Program, User, current_folder, process_id
from crdtmesh.errors import ConfigError, StartError
from crdtmesh.node.data.users_socket import (
    CODE_FAILED,
    CODE_REFUSED,
    CODE_WAITING,
    HOSTS_ITSELF,
    PROTOCOL,
    Hello,
    read_hello,
    start_lock_of,
    users_socket_of,
)
from crdtmesh.version import __version__
from crdtmesh.wire.tags import NODE_PID_VARIABLE

log = logging.getLogger("crdtmesh.embedded")

START_TIMEOUT_S: Final = 60.0
"""A loaded machine imports everything in a few seconds; a large state takes more to load."""

_PERIOD_S: Final = 0.05
# Polling interval for a node of `crdtmesh up`. Only an embedded node signals its exit, by closing a socket.
_POLL_S: Final = 0.5
# Pause after a failed restart, before the next attempt.
_RETRY_S: Final = 1.0
_LOG_TAIL_CHARS: Final = 2_000

# Settings that may differ from those of the running node without causing an error.
_OWN: Final = frozenset({"gossip_port", "link_port", "grpc_port", "http_port", "join_port", "log_level"})
# The settings of the node's host. They are not compared for a program without actors, or one that brings the host.
_HOST: Final = frozenset({"actors", "reload"})


class Attachment:
    """This process's use of an embedded node.

    Args:
        config: the node's settings, in case it has to be started.
        brings_actors: this process is going to host actors, so calls that reach the node earlier wait for them.

    Raises:
        ConfigError: the path of the node's socket is too long.
    """

    def __init__(self, config: NodeConfig, *, brings_actors: bool) -> None:
        config.require_sockets()
        self._config = config
        self._brings_actors = brings_actors
        self._users_socket = users_socket_of(config.data_path)
        self._connection: socket.socket | None = None
        self._hello: Hello | None = None
        self._since_ns = 0
        self._had_host = False
        self._is_closed = threading.Event()

    @property
    def is_closed(self) -> bool:
        """Whether `close` was called. A closed attachment cannot be opened again."""
        return self._is_closed.is_set()

    def open(self) -> None:
        """Waits until the node is ready. From then on, the node is restarted whenever it exits.

        Raises:
            StartError: the node could be neither found nor started, or can't host the actors.
            ConfigError: the node is already running with different settings.
        """
        self._since_ns = time.monotonic_ns()
        try:
            self._attach()
            self._update_host()
        except BaseException:
            self._disconnect()
            raise
        threading.Thread(target=self._keep, name="crdtmesh-embedded", daemon=True).start()

    def close(self) -> None:
        """Stops using the node. It exits once it has no other users."""
        self._is_closed.set()
        if self._connection is not None:
            with contextlib.suppress(OSError):
                self._connection.shutdown(socket.SHUT_RDWR)

    # --- in a thread

    def _keep(self) -> None:
        while not self._is_closed.is_set():
            self._wait_for_end()
            while not self._is_closed.is_set():
                try:
                    self._attach()
                    self._update_host()
                    break
                except (StartError, ConfigError) as error:
                    self._disconnect()
                    if not self._is_closed.is_set():
                        log.error("embedded.not_started reason=%s", error)  # noqa: TRY400 - the message says it all
                    self._is_closed.wait(_RETRY_S)
        self._disconnect()

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()

    def _wait_for_end(self) -> None:
        connection = self._connection
        if connection is None:
            while self._is_served() and not self._is_closed.wait(_POLL_S):
                pass
            return
        with contextlib.suppress(OSError):
            while codes := connection.recv(1024):
                if CODE_FAILED in codes:
                    self._log_old_code(self._log_tail())
        self._disconnect()

    # --- finding and starting

    def _attach(self) -> None:
        """Finds or starts the node.

        Raises:
            StartError: the node could be neither found nor started.
            ConfigError: the node is already running with different settings.
        """
        deadline = time.monotonic() + START_TIMEOUT_S
        try:
            if self._has_started(deadline):
                unlock(self._lock(deadline))
                if not self._is_found(deadline):
                    raise StartError(f"the node of {self._config.data_path} did not start: {self._log_tail()}")
        except OSError as error:  # out of file descriptors, processes or memory
            raise StartError(f"the node of {self._config.data_path} can't be started now: {error}") from error

    def _has_started(self, deadline: float) -> bool:
        """Starts a node unless one is running. Returns True if it started one."""
        lock, is_begun = self._lock(deadline), False
        try:
            if not self._is_found(deadline):
                self._start(lock)
                is_begun = True
        finally:
            # A started child has inherited the lock, and holds it until its node is ready or it exits.
            (os.close if is_begun else unlock)(lock)
        return is_begun

    def _lock(self, deadline: float) -> int:
        """Acquires the start lock, and returns its file descriptor."""
        folder = self._users_socket.parent
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            lock = os.open(start_lock_of(self._users_socket), os.O_RDWR | os.O_CREAT, 0o600)
        except OSError as error:
            raise StartError(f"{folder} can't be used: {error.strerror}; name another folder by data_dir") from None
        while True:
            try:
                lock_file(lock, wait=False)
            except BlockingIOError:
                if time.monotonic() > deadline:
                    os.close(lock)
                    raise StartError(
                        f"the node of {self._config.data_path} has been starting for {START_TIMEOUT_S:g} s"
                    ) from None
                if self._is_closed.wait(_PERIOD_S):
                    os.close(lock)
                    raise StartError("the embedded node was closed while it was starting") from None
            else:
                return lock

    def _is_found(self, deadline: float) -> bool:
        hello = self._hello = self._connect(deadline)
        if hello is None:
            return self._is_served()
        self._check(hello)
        self._had_host = hello.updates_host
        if self._brings_actors and not hello.updates_host and self._connection is not None:
            with contextlib.suppress(OSError):  # the node has exited, which `_wait_for_end` notices
                self._connection.sendall(HOSTS_ITSELF)
        return True

    def _connect(self, deadline: float) -> Hello | None:
        """Connects to the socket by which an embedded node counts the processes using it; None if no node listens."""
        while time.monotonic() < deadline:
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            try:
                connection.connect(os.fspath(self._users_socket))
                hello = read_hello(connection)
            except FileNotFoundError, ConnectionError:
                connection.close()
                return None
            except (OSError, ValueError) as error:
                connection.close()
                raise StartError(
                    f"what listens at {self._users_socket} is no node that can be shared: {error}"
                ) from None
            if hello is not None:
                self._connection = connection
                return hello
            connection.close()
            time.sleep(_PERIOD_S)
        raise StartError(f"the node of {self._config.data_path} has been shutting down for {START_TIMEOUT_S:g} s")

    def _is_served(self) -> bool:
        """Clears `_connection`, and returns whether a node listens on the gRPC socket, as `crdtmesh up` does."""
        self._connection = None
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
            return probe.connect_ex(os.fspath(self._config.socket_path)) == 0

    def _check(self, hello: Hello) -> None:
        where = f"the node of {self._config.data_path}"
        if hello.protocol != PROTOCOL:
            raise StartError(
                f"{where} runs version {hello.version}, which this one ({__version__}) can't share; "
                f"end its users, or process {hello.pid}"
            )
        own = self._config.dump()
        is_adopted = hello.accepts_actors and not hello.updates_host and self._is_own_node()
        is_visitor = self._config.actors is None and not self._brings_actors
        ignored = _OWN | _HOST if is_visitor or is_adopted else _OWN
        others = [
            key for key in own if key not in ignored and key in hello.settings and own[key] != hello.settings[key]
        ]
        if others:
            told = "; ".join(f"{key} is {hello.settings[key]!r:.64} there, {own[key]!r:.64} here" for key in others)
            raise ConfigError(f"{where} runs with other settings: {told}. Use them here too, or another name")
        if hello.folder != current_folder():
            log.warning(
                "embedded.shared node=%s started_in=%s; use a different name for each project",
                own["name"],
                hello.folder,
            )

    def _is_own_node(self) -> bool:
        """Whether the node belongs to this user. Another user's node must not get this environment."""
        return self._users_socket.stat().st_uid == os.geteuid()

    def _update_host(self) -> None:
        """Waits until the node's host runs this program's version of the actors, or logs why it does not.

        Raises:
            StartError: the node was running without a host, and can't host the actors.
        """
        connection, hello, actors = self._connection, self._hello, self._config.actors
        if connection is None or hello is None or actors is None or not (hello.updates_host or hello.accepts_actors):
            return
        if os.environ.get(NODE_PID_VARIABLE) == str(hello.pid):
            return  # this process is that host, and would wait for itself
        described = Program.current()._asdict()
        if hello.accepts_actors:
            described["user"] = User(process_id(), self._since_ns, actors, self._config.reload)._asdict()
        try:
            if not self._is_own_node():
                return
            connection.settimeout(START_TIMEOUT_S)
            connection.sendall(json.dumps(described).encode() + b"\n")
            code = connection.recv(1)
        except TimeoutError:
            self._log_old_code(f"the new host has not taken over within {START_TIMEOUT_S:g} s")
            return
        except OSError:
            return  # the node has exited, and its successor imports the current code
        finally:
            connection.settimeout(None)
        if code == CODE_REFUSED:
            raise StartError(f"the node of {self._config.data_path} can't host {actors}: {self._log_tail()}")
        if code == CODE_FAILED:
            self._log_old_code(self._log_tail())
        elif code == CODE_WAITING:
            log.warning(
                "embedded.code_waits actors=%s; the code of another folder runs until the earlier programs have left",
                actors,
            )

    def _log_old_code(self, reason: str) -> None:
        log.error("embedded.old_code actors=%s; the previous code is still running: %s", self._config.actors, reason)

    def _start(self, lock: int) -> None:
        program = Program.current()
        order = {
            "settings": {**self._config.dump(), "store": self._config.store},  # with the URL's password
            # After a crash, calls wait for the program that had brought the host, even if this one is back first.
            "brings_actors": self._brings_actors or self._had_host,
            "since_ns": self._since_ns,
            "program": program._asdict(),
            "lock": lock,
        }
        with self._log_path.open("wb") as output:
            child = subprocess.Popen(  # noqa: S603 - our own program
                [program.python, "-m", "crdtmesh.embedding.node_process"],
                env=program.environment,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                pass_fds=(lock,),
                start_new_session=True,  # Ctrl-C must reach only the node's users
            )
        assert child.stdin is not None
        with contextlib.suppress(BrokenPipeError), child.stdin as pipe:
            # The child reads one line instead of waiting for EOF, because a concurrent fork may keep the pipe open.
            pipe.write(json.dumps(order).encode() + b"\n")
        threading.Thread(target=child.wait, name="crdtmesh-embedded-node", daemon=True).start()

    @property
    def _log_path(self) -> Path:
        return self._users_socket.with_name("node.log")

    def _log_tail(self) -> str:
        text = self._log_path.read_text(errors="replace")[-_LOG_TAIL_CHARS:].strip()
        return text or f"it exited without output; its log is {self._log_path}"


def unlock(lock: int) -> None:
    """Releases the start lock explicitly. Closing alone would not release it while a fork has the same file open."""
    unlock_file(lock)
    os.close(lock)
