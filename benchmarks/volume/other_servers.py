"""Redis and etcd with the same orders: one server is filled and restarted, and a second one then joins it."""

import base64
import contextlib
import http.client
import json
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from benchmarks.footprint.readings import cpu_s, resident_mb
from benchmarks.processes import ChildFailed
from benchmarks.volume.orders import Reading, disk_mb, name_of, order_of
from crdtmesh.trial.local_node import free_ports

_BATCH: Final = 100  # etcd allows 128 operations in a transaction
_TIMEOUT_S: Final = 600.0


class Redis:
    """A primary (server 0) and a replica (server 1), with `appendfsync always`."""

    def __init__(self, folder: Path) -> None:
        import redis  # only the extra `bench` installs it

        self.folder = folder
        self.not_ready: tuple[type[Exception], ...] = (redis.RedisError,)
        self._ports = free_ports(2)
        self._clients: list[Any] = [redis.Redis("127.0.0.1", port) for port in self._ports]

    def command(self, server: int) -> list[str]:
        """Returns the command that starts a server in its own folder."""
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(self._ports[server]), "--save", ""]
        command += ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"]
        return [*command, "--replicaof", "127.0.0.1", str(self._ports[0])] if server else command

    def write(self, values: dict[str, str]) -> None:
        """Stores a batch."""
        self._clients[0].mset(values)

    def count(self, server: int) -> int:
        """Returns how many orders a server has."""
        return int(self._clients[server].dbsize())


class Etcd:
    """Two members. The first forms a cluster alone."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.not_ready: tuple[type[Exception], ...] = (OSError, ChildFailed)
        self._ports = free_ports(2)
        self._peer_urls = [f"http://127.0.0.1:{port}" for port in free_ports(2)]

    def command(self, server: int) -> list[str]:
        """Returns the command that starts a server in its own folder. Adds the second server to the members."""
        url = f"http://127.0.0.1:{self._ports[server]}"
        peer_url = self._peer_urls[server]
        members = ",".join(f"m{number}={each}" for number, each in enumerate(self._peer_urls[: server + 1]))
        command = ["etcd", f"--name=m{server}", f"--initial-cluster={members}"]
        command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        command += [f"--listen-peer-urls={peer_url}", f"--initial-advertise-peer-urls={peer_url}"]
        command += [f"--snapshot-count={100_000 // _BATCH}"]  # the default, if each order were a write of its own
        if server:
            self._post(0, "cluster/member/add", {"peerURLs": [peer_url]})
            command += ["--initial-cluster-state=existing"]
        return command

    def write(self, values: dict[str, str]) -> None:
        """Stores a batch."""
        puts = [{"request_put": {"key": _base64(key), "value": _base64(value)}} for key, value in values.items()]
        self._post(0, "kv/txn", {"success": puts})

    def count(self, server: int) -> int:
        """Returns how many orders a server has. It asks for the revision, because counting would cost CPU time."""
        return _BATCH * (int(self._post(server, "kv/range", {"key": _base64("none")})["header"]["revision"]) - 1)

    def _post(self, server: int, path: str, body: object) -> Any:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self._ports[server], timeout=60)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(body))
            response = connection.getresponse()
            if response.status != http.client.OK:
                raise ChildFailed(f"etcd: {path}: {response.read()!r}")
            return json.load(response)


def measure(system: Redis | Etcd, count: int) -> list[Reading]:
    """Returns the readings that crdtmesh has too."""
    with _serving(system, 0, 0):
        for first in range(0, count, _BATCH):
            numbers = range(first, min(count, first + _BATCH))
            system.write(
                {f"order/{name_of(each)}": json.dumps(order_of(each), separators=(",", ":")) for each in numbers}
            )
    with _serving(system, 0, count) as pid:
        readings = [
            Reading("start", cpu_s(pid), "s"),
            Reading("memory", resident_mb(pid), "MB"),
            Reading("disk", disk_mb(system.folder), "MB"),
        ]
        with _serving(system, 1, count) as joined_pid:
            return [*readings, Reading("join", cpu_s(joined_pid), "s")]


@contextlib.contextmanager
def _serving(system: Redis | Etcd, server: int, count: int) -> Iterator[int]:
    """Runs a server during the block, which begins once it has `count` orders. Yields its process id."""
    folder = system.folder / str(server)
    folder.mkdir(exist_ok=True)
    command = system.command(server)
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            deadline_s = time.monotonic() + _TIMEOUT_S
            while not _has(system, server, count):
                if process.poll() is not None or time.monotonic() > deadline_s:
                    raise ChildFailed(f"{command[0]} did not get ready with {count:,} orders")
                time.sleep(0.2)
            yield process.pid
        finally:
            # A replica of Redis ignores SIGTERM while it writes its first file.
            process.send_signal(signal.SIGKILL if server else signal.SIGTERM)


def _has(system: Redis | Etcd, server: int, count: int) -> bool:
    try:
        return system.count(server) >= count
    except system.not_ready:
        return False


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
