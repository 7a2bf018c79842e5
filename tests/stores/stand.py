"""Makes stores in one place, a directory or a database, and lets a test look at their rows."""

import contextlib
import sqlite3
import time
from queue import SimpleQueue

from crdtmesh.identity.keys import key_id
from crdtmesh.persistence.sql.leases import LeaseTimes
from crdtmesh.persistence.sql.store import SqlOptions, SqlStore
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.persistence.store_files import DATABASE_NAME
from crdtmesh.testing.cluster.world.store_image import records_of

PATIENT = LeaseTimes(renewal_s=0.05, watch_s=30, expiry_s=30)
"""Nobody waits this long for a live holder, and a loaded machine does not make it look dead."""

QUICK = LeaseTimes(renewal_s=0.05, watch_s=0.5, expiry_s=1.0)
"""For a test that waits for a dead holder."""

OLD_KEY, NEW_KEY = ({key_id(key): key} for key in (b"o" * 32, b"n" * 32))


def wait_until(condition, timeout_s=20):
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.01)


class Opened:
    """An open store and the data that it loaded."""

    def __init__(self, make):
        self.completions = SimpleQueue()
        self.store = make(lambda seq, error: self.completions.put(error))
        self.meta = self.store.open()
        self._seq = 0
        try:
            self.records = list(records_of(self.store.load()))
        except BaseException:
            self.store.close()
            raise

    def send(self, *records):
        self._seq += 1
        self.store.write(self._seq, records)

    def write(self, *records):
        """Returns the error of the commit, or None."""
        self.send(*records)
        return self.completions.get(timeout=30)


class Stand:
    def __init__(self, directory, server):
        self.directory = directory
        self.server = server
        self.url = None if server is None else server.new_database()
        self._stores = []

    def options(self, **settings):
        return SqlOptions(**{"url": self.url, "node": "a", "cluster": "shops", "times": PATIENT, **settings})

    def store(self, completion, **settings):
        if self.server is None:
            options = SqliteOptions(**{"directory": self.directory, "node": "a", "cluster": "shops", **settings})
        store = (
            SqliteStore(options, completion) if self.server is None else SqlStore(self.options(**settings), completion)
        )
        self._stores.append(store)
        return store

    def open(self, **settings):
        return Opened(lambda completion: self.store(completion, **settings))

    def filled(self, *records, **settings):
        """Writes records and closes the store."""
        opened = self.open(**settings)
        assert None is opened.write(*records)
        opened.store.close()

    def sql(self, statement):
        """Runs SQL, in which `{state}`, `{log}` and `{key}` stand for the tables and the state's key column."""
        if self.server is not None:
            names = {"state": "crdtmesh_state", "log": "crdtmesh_log", "key": "id"}
            return self.server.sql(statement.format(**names), url=self.url)
        with contextlib.closing(sqlite3.connect(self.directory / DATABASE_NAME, isolation_level=None)) as connection:
            return connection.execute(statement.format(state="state", log="log", key="key")).fetchall()

    def contents(self):
        """All bytes of the directory, or the dump of the database, as hexadecimal text."""
        if self.server is None:
            return " ".join(path.read_bytes().hex() for path in sorted(self.directory.iterdir()))
        return "\n".join(line for line in self.server.dump(self.url).split("\n") if not line.startswith(("--", "\\")))

    def close(self):
        for store in self._stores:
            store.close()
