"""Servers beside a single database: PgBouncer, a PostgreSQL standby, and Galera."""

import contextlib
import dataclasses
import select
import socket
import threading

from crdtmesh.common.database_urls import ServerAddress
from crdtmesh.trial.local_node import free_ports
from tests.stores.servers import Mariadb, Postgresql, program


def with_hosts(url, first, *others):
    """Returns a URL that names these servers."""
    fallbacks = tuple(ServerAddress(url.host, server.port) for server in others)
    return dataclasses.replace(url, port=first.port, fallbacks=fallbacks)


class PgBouncer(Postgresql):
    """A pooler in transaction mode, which gives each transaction the server session that was idle longest."""

    def __init__(self, url):
        super().__init__()
        self._url = url

    def _initialize(self):
        url = self._url
        (self.folder / "users").write_text(f'"root" ""\n"{url.user}" "{url.password}"\n')
        (self.folder / "pgbouncer.ini").write_text(
            f"[databases]\n* = host=127.0.0.1 port={url.port}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {self.port}\nunix_socket_dir =\n"
            "auth_type = trust\nauth_file = users\npool_mode = transaction\nserver_round_robin = 1\n"
        )

    def _command(self):
        return [program("pgbouncer"), "pgbouncer.ini"]

    def _administrator(self, place):
        return with_hosts(self._url, self)


class VanishingLine:
    """Forwards about `BYTES` of one connection, and then falls silent without closing it, as a dead machine does."""

    BYTES = 100_000

    def __init__(self, target_port):
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self._target_port = target_port
        self._ended = threading.Event()

    def __enter__(self):
        threading.Thread(target=self._forward, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._ended.set()
        self._listener.close()

    def _forward(self):
        with self._listener.accept()[0] as client, socket.create_connection(("127.0.0.1", self._target_port)) as server:
            left = self.BYTES
            while left > 0:
                [source, *_], _, _ = select.select([client, server], [], [])
                if not (data := source.recv(8_192)):
                    return
                (server if source is client else client).sendall(data)
                left -= len(data)
            self._ended.wait()


class Standby(Postgresql):
    def __init__(self, primary):
        super().__init__()
        self._primary = primary

    def _initialize(self):
        self.run("pg_basebackup", "-h127.0.0.1", f"-p{self._primary.port}", "-Uroot", "-RN", "-cfast", "-D", self.data)


class _GaleraMember(Mariadb):
    """The first member of a cluster. With `first`, a member that begins as its copy and so needs no state transfer."""

    def __init__(self, first=None):
        super().__init__()
        self._first = first
        self.group_port, self._ist_port, self._sst_port = free_ports(3)

    def _initialize(self):
        if self._first is None:
            super()._initialize()
            return
        self._first.stop()
        self.run("cp", "-a", self._first.data, self.data)
        self._first.start()

    def _command(self):
        own = f"127.0.0.1:{self.group_port}"
        settings = {
            "wsrep-on": "ON",
            "wsrep-provider": "/usr/lib/galera/libgalera_smm.so",
            "wsrep-provider-options": f"gcache.size=16M;gmcast.listen_addr=tcp://{own};"
            f"ist.recv_addr=127.0.0.1:{self._ist_port}",
            "wsrep-node-address": own,
            "wsrep-sst-receive-address": f"127.0.0.1:{self._sst_port}",
            "wsrep-cluster-address": f"gcomm://127.0.0.1:{self._first.group_port}" if self._first else "gcomm://",
            "wsrep-mode": "REQUIRED_PRIMARY_KEY",
            "binlog-format": "ROW",
        }
        return [*super()._command(), *(f"--{name}={value}" for name, value in settings.items())]


@contextlib.contextmanager
def galera():
    """Yields the two members of a cluster."""
    with _GaleraMember() as first:
        first.new_database()  # a cluster without a commit has no position that a copy could resume from
        with _GaleraMember(first) as second:
            yield first, second
