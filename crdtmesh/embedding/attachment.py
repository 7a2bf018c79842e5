"""Finds the node of a data directory, or starts it, and keeps it there for as long as this process uses it.

All workers of a machine that name one data directory share its node. The first worker takes the lock of the start and
hands it to the child process; the others wait for it, and find the node ready then. When the node dies, each of its
users notices by the end of its connection, and the first of them starts the next one on the same data.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import logging
import os
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Final

from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError, StartError
from crdtmesh.node.data.users_socket import PROTOCOL, Hello, read_hello, start_lock_of, users_socket_of
from crdtmesh.version import __version__

log = logging.getLogger("crdtmesh.embedded")

START_TIMEOUT_S: Final = 60.0
"""A loaded machine imports everything in a few seconds; a large state takes more to load."""

_PERIOD_S: Final = 0.05
# How soon the end of a node is noticed that `crdtmesh up` runs: it has no socket for users.
_POLL_S: Final = 0.5
# After a start that failed; the next user's request waits that long at most.
_RETRY_S: Final = 1.0
_LOG_TAIL_CHARS: Final = 2_000

# Settings that a node resolves or draws by itself: a difference in these is no mismatch.
_OWN: Final = frozenset({"gossip_port", "link_port", "grpc_port", "http_port", "join_port", "log_level"})


class Attachment:
    """This process as a user of a node.

    Args:
        config: of the node, if it has to be started.
        brings_actors: this process is going to serve some: calls that reach the node before them wait.

    Raises:
        ConfigError: the path of its socket is too long.
    """

    def __init__(self, config: NodeConfig, *, brings_actors: bool) -> None:
        config.require_sockets()
        self._config = config
        self._brings_actors = brings_actors
        self._users_socket = users_socket_of(config.data_path)
        self._connection: socket.socket | None = None
        self._is_closed = threading.Event()

    def open(self) -> None:
        """Waits until the node is ready; from then on it is started again whenever it ends.

        Raises:
            StartError: it could not be found nor started.
            ConfigError: it runs already, with other settings.
        """
        try:
            self._attach()
        except BaseException:
            self._disconnect()
            raise
        threading.Thread(target=self._keep, name="crdtmesh-embedded", daemon=True).start()

    def close(self) -> None:
        """Ends the use; the node ends when nobody else uses it."""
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
                    break
                except (StartError, ConfigError) as error:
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
            while connection.recv(1024):
                pass
        self._disconnect()

    # --- finding and starting

    def _attach(self) -> None:
        """Finds or starts the node.

        Raises:
            StartError: neither can be done now; ConfigError: it runs with other settings.
        """
        deadline = time.monotonic() + START_TIMEOUT_S
        try:
            if self._has_started(deadline):
                unlock(self._lock(deadline))
                if not self._is_found(deadline):
                    raise StartError(f"the node of {self._config.data_path} did not start: {self._log_tail()}")
        except OSError as error:  # no descriptor, process or memory is free
            raise StartError(f"the node of {self._config.data_path} can't be started now: {error}") from error

    def _has_started(self, deadline: float) -> bool:
        """Starts a node unless there is one; whether it has."""
        lock, is_begun = self._lock(deadline), False
        try:
            if not self._is_found(deadline):
                self._start(lock)
                is_begun = True
        finally:
            # The child has it as well, until its node is ready, or it is gone.
            (os.close if is_begun else unlock)(lock)
        return is_begun

    def _lock(self, deadline: float) -> int:
        """The lock of the start, as an open file."""
        folder = self._users_socket.parent
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            lock = os.open(start_lock_of(self._users_socket), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise StartError(f"{folder} can't be used: {error.strerror}; name another folder by data_dir") from None
        while True:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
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
        hello = self._connect(deadline)
        if hello is None:
            return self._is_served()
        self._check(hello)
        return True

    def _connect(self, deadline: float) -> Hello | None:
        """Becomes a user of the node that runs; None when there is none that has a socket for users."""
        while time.monotonic() < deadline:
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            try:
                connection.connect(os.fspath(self._users_socket))
                hello = read_hello(connection)
            except (FileNotFoundError, ConnectionError):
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
        """Whether a node of `crdtmesh up` runs on the data directory."""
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
        others = [key for key in own if key not in _OWN and key in hello.settings and own[key] != hello.settings[key]]
        if others:
            told = "; ".join(f"{key} is {hello.settings[key]!r:.64} there, {own[key]!r:.64} here" for key in others)
            raise ConfigError(f"{where} runs with other settings: {told}. Use them here too, or another name")
        if hello.folder != _current_folder():
            log.warning(
                "embedded.shared node=%s started_in=%s; use a different name for each project",
                own["name"],
                hello.folder,
            )

    def _start(self, lock: int) -> None:
        order = {
            "settings": {**self._config.dump(), "store": self._config.store},  # with the URL's password
            "brings_actors": self._brings_actors,
            "folder": _current_folder(),
            "lock": lock,
        }
        with self._log_path.open("wb") as output:
            child = subprocess.Popen(
                [sys.executable, "-m", "crdtmesh.embedding.node_process"],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                pass_fds=(lock,),
                start_new_session=True,  # Ctrl-C is for its users
            )
        assert child.stdin is not None
        with contextlib.suppress(BrokenPipeError), child.stdin as pipe:
            # A line: a process that was forked here meanwhile has this pipe too, so that its end may never come.
            pipe.write(json.dumps(order).encode() + b"\n")
        threading.Thread(target=child.wait, name="crdtmesh-embedded-node", daemon=True).start()

    @property
    def _log_path(self) -> Path:
        return self._users_socket.with_name("node.log")

    def _log_tail(self) -> str:
        text = self._log_path.read_text(errors="replace")[-_LOG_TAIL_CHARS:].strip()
        return text or f"it exited without output; its log is {self._log_path}"


def unlock(lock: int) -> None:
    """Gives the lock of the start back, also where a fork of this process has the same file open: closing it won't."""
    fcntl.flock(lock, fcntl.LOCK_UN)
    os.close(lock)


def _current_folder() -> str:
    """Empty when it was removed, as the folder of a release is when the next one has replaced it."""
    try:
        return os.getcwd()
    except FileNotFoundError:
        return ""
