"""PostgreSQL and MariaDB from Debian's packages, as child processes on loopback with their data in temporary folders.

Neither server runs as root, so for root they run as `nobody`.
"""

import contextlib
import os
import secrets
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

import psutil

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.persistence.errors import StoreUnreachable
from crdtmesh.persistence.sql.drivers import connect
from crdtmesh.trial.local_node import free_ports

NOBODY = 65_534
AS_USER = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.geteuid() == 0 else {}
PASSWORD = "s3cr3t:p@ss/wörd%"


def program(name):
    folders = [*map(str, sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)), "/usr/sbin"]
    found = shutil.which(name, path=os.pathsep.join([*folders, os.environ["PATH"]]))
    if found is None:
        raise FileNotFoundError(f"{name} is not installed; install Debian's postgresql, pgbouncer and mariadb-server")
    return found


class Server:
    """One server. Each `new_database` has a user of its own, who needs `PASSWORD`."""

    kind = ""
    SHARED = ""
    names = "DNS:localhost"  # in its certificate

    def __init__(self, parent=None):
        # Not below pytest's folder, which only its owner may enter.
        self.folder = Path(tempfile.mkdtemp(prefix=f"crdtmesh-{self.kind}-", dir=parent))
        self.data = self.folder / "data"
        self.certificate, self.key = self.folder / "server.pem", self.folder / "server.key"
        [self.port] = free_ports(1)
        self.has_tls = True
        # A starting MariaDB deletes the temporary tables that it finds, also those of another server.
        self._options = {"cwd": self.folder, "env": {**os.environ, "TMPDIR": str(self.folder)}, **AS_USER}
        self.process = None

    def __enter__(self):
        try:
            if AS_USER:
                os.chown(self.folder, NOBODY, NOBODY)
            self.run(
                *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
                *("-subj", "/CN=localhost", "-addext", f"subjectAltName={self.names}"),
                *("-out", self.certificate, "-keyout", self.key),
            )
            self._initialize()
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def run(self, name, *arguments):
        done = subprocess.run([program(name), *arguments], capture_output=True, check=False, **self._options)
        assert 0 == done.returncode, done.stderr
        return done.stdout

    def start(self):
        log = self.folder / "server.log"
        with log.open("ab") as output:
            self.process = subprocess.Popen(self._command(), stdout=output, stderr=output, **self._options)
        deadline = time.monotonic() + 60
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(StoreUnreachable):
                self.sql("SELECT 1")
                return
            time.sleep(0.05)
        raise AssertionError(f"{self.kind} did not start:\n{log.read_text()[-2000:]}")

    def signal(self, number):
        """Sends a signal to all processes of the server, and returns them."""
        parent = psutil.Process(self.process.pid)
        parent.suspend()  # so that it starts no further child
        processes = [*parent.children(), parent]
        for process in processes:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.send_signal(number)
        return processes

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def kill(self):
        """Kills all processes of the server to simulate a crash."""
        if self.process is not None and self.process.poll() is None:
            children = self.signal(signal.SIGKILL)[:-1]
            self.process.wait()
            while any(map(_is_running, children)):
                time.sleep(0.01)

    def sql(self, *statements, url=None):
        """Runs statements as the administrator; returns the rows of the last one if it is a query."""
        with contextlib.closing(connect(self._administrator(url and url.user), "")) as connection:
            for statement in statements:
                rows = (connection.query if statement.startswith("SELECT") else connection.execute)(statement)
        return rows

    def new_database(self):
        name = f"mesh_{secrets.token_hex(4)}"
        self.sql(*self._creation(name))
        return DatabaseUrl(
            kind=self.kind, host="127.0.0.1", port=self.port, database=self.SHARED or name, user=name, password=PASSWORD
        )

    def dump(self, url):
        """The text of the server's own dump tool, in which binary data is hexadecimal."""
        return self._dump(url.user).decode().lower()

    def save(self, url):
        """Returns a function that sets the database back to its present contents."""
        tables = [f"crdtmesh_{table}" for table in ("stores", "files", "state", "log")]
        self.sql(*(f"CREATE TABLE saved_{table} AS SELECT * FROM {table}" for table in tables), url=url)
        steps = [(f"DELETE FROM {table}", f"INSERT INTO {table} SELECT * FROM saved_{table}") for table in tables]
        return lambda: self.sql("BEGIN", *(step for pair in steps for step in pair), "COMMIT", url=url)


def _is_running(process):
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE
    return False


class Postgresql(Server):
    kind = "postgresql"
    SHARED = "postgres"
    """Each user has a schema in this database, because a restart syncs 300 files for each database."""

    def _initialize(self):
        self.run("initdb", "-D", self.data, "-U", "root", "-E", "UTF8", "--no-locale", "--no-sync", "-A", "trust")
        (self.data / "pg_hba.conf").write_text(
            "host all,replication root 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
        )

    def _command(self):
        (self.data / "postmaster.pid").unlink(missing_ok=True)
        settings = {
            "listen_addresses": "127.0.0.1",
            "unix_socket_directories": "",
            "dynamic_shared_memory_type": "mmap",
            "ssl": "on" if self.has_tls else "off",
            "ssl_cert_file": self.certificate,
            "ssl_key_file": self.key,
        }
        return [
            program("postgres"),
            "-D",
            self.data,
            "-p",
            str(self.port),
            *(f"--{k}={v}" for k, v in settings.items()),
        ]

    def _administrator(self, place):
        options = f"sslmode=disable&options=-csearch_path={place or 'public'}"
        return DatabaseUrl.parse(f"postgresql://root@127.0.0.1:{self.port}/postgres?{options}")

    def _creation(self, name):
        return f"CREATE USER {name} PASSWORD '{PASSWORD}'", f"CREATE SCHEMA {name} AUTHORIZATION {name}"

    def _dump(self, place):
        return self.run("pg_dump", "-h", "127.0.0.1", "-p", str(self.port), "-U", "root", "-n", place, "postgres")


class Mariadb(Server):
    kind = "mariadb"
    SMALL = ("--innodb-log-file-size=32M", "--skip-name-resolve")

    def _initialize(self):
        self.run(
            *("mariadb-install-db", "--no-defaults", f"--datadir={self.data}", "--skip-test-db"),
            *("--auth-root-authentication-method=normal", *self.SMALL),
        )

    def _command(self):
        return [
            *(program("mariadbd"), "--no-defaults", f"--datadir={self.data}", f"--socket={self.folder}/socket"),
            *("--bind-address=127.0.0.1", f"--port={self.port}", *self.SMALL),
            *((f"--ssl-cert={self.certificate}", f"--ssl-key={self.key}") if self.has_tls else ()),
        ]

    def _administrator(self, place):
        return DatabaseUrl.parse(f"mariadb://root@127.0.0.1:{self.port}/{place or 'mysql'}?sslmode=disable")

    def _creation(self, name):
        return (
            f"CREATE DATABASE {name}",
            f"CREATE USER {name} IDENTIFIED BY '{PASSWORD}'",
            f"GRANT ALL ON {name}.* TO {name}",
        )

    def _dump(self, place):
        return self.run("mariadb-dump", "--no-defaults", "--hex-blob", "-h127.0.0.1", f"-P{self.port}", "-uroot", place)


SERVERS = {"postgresql": Postgresql, "mariadb": Mariadb}
