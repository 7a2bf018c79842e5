"""The PostgreSQL dialect, on psycopg 3."""

# The driver is optional, so types are also checked where it is not installed.
# mypy: disable-error-code="import-not-found, import-untyped, no-any-return, misc"

import ssl
import time
from collections.abc import Generator, Sequence
from typing import Any, Final

import psycopg

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.persistence.errors import StorageError, StoreFailed, StoreUnreachable
from crdtmesh.persistence.sql.connection import CONNECT_TIMEOUT_S, IDLE_TIMEOUT_S, REPLY_TIMEOUT_S, Part, Statement

# Prefixes of SQLSTATE: connection exception, rollback (deadlock), operator intervention (shutdown, timeout), too many
# connections, lock not available, read-only server (during a failover), idle transaction ended.
_TRANSIENT: Final = ("08", "40", "57", "53300", "55P03", "25006", "25P03")

# A host that vanishes sends no reset. With these settings TCP notices within about ten seconds.
_KEEPALIVE: Final = {"keepalives_idle": 5, "keepalives_interval": 2, "keepalives_count": 3, "tcp_user_timeout": 10_000}

# Every query of the store is a range of a primary key. Without statistics, as after a restore, the planner would scan
# and sort a whole table for each page.
_PLANNER: Final = "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off; SET jit = off"

_SCHEMA_LOCK: Final = int.from_bytes(b"crdtmesh", "big")

# How long a statement may wait for a lock: less than the reply timeout, and the same as MariaDB's default. The server
# does not notice that a waiting client has left, so without a limit each retry would leave a server process behind.
_LOCK_TIMEOUT_S: Final = 50


class _TimedConnection(psycopg.Connection[Any]):
    """A psycopg connection with a reply timeout, which libpq lacks.

    `statement_timeout` is no substitute: a frozen server does not enforce it.
    """

    def wait(self, gen: Any, *args: Any, **kwargs: Any) -> Any:
        """Runs one operation of psycopg. Raises `psycopg.OperationalError` and closes the connection on a timeout."""
        try:
            return super().wait(_until_silent(gen), *args, **kwargs)
        except TimeoutError:
            self.close()
            raise psycopg.OperationalError(f"the server did not answer for {REPLY_TIMEOUT_S} s") from None


def _until_silent(operation: Generator[Any, Any, Any]) -> Generator[Any, Any, Any]:
    """Forwards the steps of an operation. Raises `TimeoutError` if its socket is not ready for `REPLY_TIMEOUT_S`.

    psycopg resumes an operation with the socket's ready events, or with 0 after each idle tenth of a second. Versions
    before 3.2.11 report an idle socket as ready, so they never time out.
    """
    try:
        awaited = next(operation)
        ready_s = time.monotonic()
        while True:
            ready = yield awaited
            if ready:
                ready_s = time.monotonic()
            elif time.monotonic() - ready_s > REPLY_TIMEOUT_S:
                raise TimeoutError
            awaited = operation.send(ready)
    except StopIteration as finished:
        return finished.value


class PostgresqlConnection:
    """A `Connection` to PostgreSQL."""

    now_ms = "(extract(epoch FROM clock_timestamp()) * 1000)::bigint"
    column_types = {"name": "VARCHAR(128)", "key": "BYTEA", "data": "BYTEA", "options": ""}  # noqa: RUF012

    def __init__(self, url: DatabaseUrl, password: str) -> None:
        given = {"host": url.host, "port": url.port, "dbname": url.database, "user": url.user, "password": password}
        settings: dict[str, Any] = {
            "connect_timeout": CONNECT_TIMEOUT_S,
            "application_name": "crdtmesh",
            "client_encoding": "UTF8",
            **_KEEPALIVE,
            **{name: value for name, value in given.items() if value},
            **url.options,
        }
        if settings.get("sslmode") == "verify-full" and settings.get("sslrootcert", "system") == "system":
            # The OpenSSL in psycopg's wheels does not know where this system keeps its authorities.
            settings["sslrootcert"] = ssl.get_default_verify_paths().cafile or "system"
        try:
            self._connection = _TimedConnection.connect(autocommit=True, **settings)
        except psycopg.Error as error:
            raise StoreUnreachable(_message(error)) from None
        self._cursor = self._connection.cursor()
        self.execute(_PLANNER)

    def execute(self, sql: str, parameters: Sequence[Any] = ()) -> int:
        """See `Connection.execute`."""
        try:
            return self._cursor.execute(sql, parameters or None).rowcount
        except psycopg.Error as error:
            raise _translated(error) from None

    def query(self, sql: str, parameters: Sequence[Any] = ()) -> list[Any]:
        """See `Connection.query`."""
        try:
            return self._cursor.execute(sql, parameters or None, binary=True).fetchall()
        except psycopg.Error as error:
            raise _translated(error) from None

    def insert(self, table: str, store: int, parts: Sequence[Part]) -> None:
        """See `Connection.insert`."""
        key_type = "bigint" if isinstance(parts[0][0], int) else "bytea"
        columns = f"%b::{key_type}[], %b::int[], %b::bigint[], %b::bytea[]"
        arrays = [list(column) for column in zip(*parts, strict=True)]
        self.execute(f"INSERT INTO {table} SELECT %s, * FROM unnest({columns})", [store, *arrays])

    def delete(self, table: str, store: int, keys: Sequence[Any]) -> None:
        """See `Connection.delete`."""
        self.execute(f"DELETE FROM {table} WHERE store = %s AND id = ANY(%b)", (store, list(keys)))

    def append_fenced(self, fence: Statement, table: str, store: int, parts: Sequence[Part]) -> bool:
        """See `Connection.append_fenced`."""
        values = ", ".join(["(%s::bigint, %s::int, %s::bigint, %b::bytea)"] * len(parts))
        sql = f"WITH held AS ({fence[0]} RETURNING id) INSERT INTO {table} SELECT * FROM held, (VALUES {values}) AS new"
        return self.execute(sql, [*fence[1], *(value for part in parts for value in part)]) > 0

    def has_table(self, table: str) -> bool:
        """See `Connection.has_table`."""
        return self.query("SELECT to_regclass(%s) IS NOT NULL", (table,)) == [(True,)]

    def lock_schema(self) -> None:
        """See `Connection.lock_schema`."""
        self.execute("SELECT pg_advisory_xact_lock(%s)", (_SCHEMA_LOCK,))

    def begin_snapshot(self) -> None:
        """See `Connection.begin_snapshot`."""
        self.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")

    def prepare_writer(self) -> None:
        """See `Connection.prepare_writer`. Stronger levels of `synchronous_commit` stay as they are."""
        self.execute(f"SET idle_in_transaction_session_timeout = '{IDLE_TIMEOUT_S}s'")
        self.execute(f"SET lock_timeout = '{_LOCK_TIMEOUT_S}s'")
        self.execute("SET default_transaction_isolation = 'read committed'")
        if self.query("SELECT current_setting('synchronous_commit')") == [("off",)]:
            self.execute("SET synchronous_commit = on")

    def unsafe_setting(self) -> str:
        """See `Connection.unsafe_setting`."""
        return "fsync = off" if self.query("SELECT current_setting('fsync')") == [("off",)] else ""

    def close(self) -> None:
        """See `Connection.close`."""
        self._connection.close()


def _translated(error: psycopg.Error) -> StorageError:
    state = error.sqlstate
    is_transient = state.startswith(_TRANSIENT) if state else isinstance(error, psycopg.OperationalError)
    return (StoreUnreachable if is_transient else StoreFailed)(_message(error))


def _message(error: psycopg.Error) -> str:
    """Returns the first line. The further lines quote the statement or a row."""
    return " ".join(str(error).partition("\n")[0].split()).removeprefix("connection failed: ")
