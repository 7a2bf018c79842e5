"""What a store does when its database fails, refuses it, or loses commits."""

import contextlib
import dataclasses
import signal
import sys
import threading

import pytest

from crdtmesh.persistence import threaded
from crdtmesh.persistence.base import LogRecord, StateRecord
from crdtmesh.persistence.copies import Copy
from crdtmesh.persistence.errors import StorageError, StoreTooNew, StoreUnreachable, StoreUnusable
from crdtmesh.persistence.sql import store as sql_store
from crdtmesh.persistence.sql import tables
from crdtmesh.persistence.sql.copies import database_source, write_database_copy
from crdtmesh.persistence.sql.drivers import connect
from tests.stores.stand import NEW_KEY, QUICK, wait_until


def test_writes_wait_through_a_crash_of_the_database_and_are_stored_once(database):
    opened, rows = database.open(), [LogRecord(b"%d" % number) for number in range(6)]
    opened.write(rows[0])
    database.server.kill()
    try:
        for row in rows[1:]:
            opened.send(row)
        wait_until(lambda: "refused" in opened.store.outage)
        assert opened.completions.empty()
    finally:
        database.server.start()
    assert None is opened.completions.get(timeout=30)
    opened.store.close()
    assert rows == database.open().records


@pytest.mark.parametrize("records", [[LogRecord(b"once")], [StateRecord(b"k", b"v"), LogRecord(b"once")]])
@pytest.mark.parametrize("has_arrived", [True, False])
def test_commit_without_a_reply_is_stored_once(database, monkeypatch, records, has_arrived):
    losses = [StoreUnreachable("the connection was reset")]

    def lossy(url, password):
        connection = connect(url, password)
        execute = connection.execute

        def losing(sql, parameters=()):
            is_lost = bool(losses) and ("COMMIT" in sql.split() or "COMMIT;" in sql or "WITH held" in sql) and armed
            result = execute(sql, parameters) if has_arrived or not is_lost else None
            if is_lost:
                raise losses.pop()
            return result

        connection.execute = losing
        return connection

    armed = False
    monkeypatch.setattr(sql_store, "connect", lossy)
    opened = database.open()
    armed = True
    assert (None, None, []) == (opened.write(*records), opened.write(LogRecord(b"next")), losses)
    opened.store.close()
    assert [*records, LogRecord(b"next")] == database.open().records


def test_close_gives_up_on_a_frozen_database(database, monkeypatch):
    monkeypatch.setattr(threaded, "CLOSE_PATIENCE_S", 0.2)
    opened = database.open()
    database.server.signal(signal.SIGSTOP)
    try:
        opened.send(LogRecord(b"1"))
        opened.store.close()
        assert "does not answer" in str(opened.store.failure)
    finally:
        database.server.signal(signal.SIGCONT)


def shorten_reply_timeout(database, monkeypatch):
    monkeypatch.setattr(f"crdtmesh.persistence.sql.{database.url.kind}.REPLY_TIMEOUT_S", 1)


@contextlib.contextmanager
def frozen(server):
    """Stops the server's processes. The kernel still answers TCP. They resume after 10 s, so that no test hangs."""
    watchdog = threading.Timer(10, server.signal, [signal.SIGCONT])
    server.signal(signal.SIGSTOP)
    watchdog.start()
    try:
        yield
    finally:
        watchdog.cancel()
        server.signal(signal.SIGCONT)


@pytest.mark.parametrize("size_bytes", [1, 12 << 20], ids=["awaiting the reply", "sending"])
def test_call_to_a_frozen_database_times_out_with_the_outcome_unknown(database, monkeypatch, size_bytes):
    shorten_reply_timeout(database, monkeypatch)
    with contextlib.closing(connect(database.url, database.url.password)) as connection, frozen(database.server):
        with pytest.raises(StoreUnreachable, match=r"timed out|did not answer") as timed_out:
            connection.query("SELECT length(%s)", ("x" * size_bytes,))
        with pytest.raises(StoreUnreachable):  # the late reply must not be taken for that of the next call
            connection.execute("ROLLBACK")
        assert "unknown" == timed_out.value.outcome


def test_commit_that_timed_out_is_stored_once(database, monkeypatch):
    opened = database.open()
    shorten_reply_timeout(database, monkeypatch)
    disconnect(database)  # so that the store connects with the short timeout
    assert None is opened.write(LogRecord(b"before"))
    with frozen(database.server):
        opened.send(LogRecord(b"once"))
        wait_until(lambda: opened.store.outage, timeout_s=8)
        assert (None, True) == (opened.store.failure, opened.completions.empty())
    assert None is opened.completions.get(timeout=30)
    opened.store.close()
    monkeypatch.undo()
    assert [LogRecord(b"before"), LogRecord(b"once")] == database.open().records


def test_restore_whose_commit_gets_no_reply_has_the_outcome_unknown(database, monkeypatch):
    def lossy(url, password):
        connection = connect(url, password)
        execute = connection.execute

        def losing(sql, parameters=()):
            result = execute(sql, parameters)
            if sql == "COMMIT":
                raise StoreUnreachable("the server did not answer")
            return result

        connection.execute = losing
        return connection

    database.filled(LogRecord(b"1"))
    monkeypatch.setattr(sql_store, "connect", lossy)
    with database_source(database.options()) as (source, _), pytest.raises(StorageError, match="may have") as lost:
        write_database_copy(Copy(source, rewritten={}, node="b"), database.options(node="b"), replaces=False)
    assert "unknown" == lost.value.outcome


def test_replacing_a_store_deletes_its_rows_in_batches(database, monkeypatch):
    monkeypatch.setattr(tables, "_CLEARED_ROWS", 2)
    records = [StateRecord(b"%d" % number, bytes(70_000 * (number == 1) + 1)) for number in range(5)]
    database.filled(*records)
    with database_source(database.options()) as (source, _):
        write_database_copy(Copy(source, rewritten={}), database.options(), replaces=True)
    assert [(1, 6)] == database.sql("SELECT count(DISTINCT store), count(*) FROM {state}")
    assert records == database.open().records


def test_writes_that_wait_for_a_database_are_bounded(database, monkeypatch):
    monkeypatch.setattr(threaded, "BACKLOG_BYTES_MAX", 1_000)
    password = [database.url.password]
    opened = database.open(password=lambda: password[0])
    password[0] = "wrong"
    disconnect(database)
    wait_until(lambda: opened.store.outage)
    assert "of writes wait for the database" in opened.write(LogRecord(bytes(2_000)))


def disconnect(database):
    user = database.url.user
    if database.url.kind == "mariadb":
        database.sql(f"KILL USER {user}")
    else:
        database.sql(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{user}'")


def test_running_store_notices_a_set_back_and_its_next_start_is_like_a_restore(database):
    settings = {"keys": NEW_KEY, "rewritten": {b"R": lambda data, node: b"of a backup"}}
    opened = database.open(**settings)
    opened.write(StateRecord(b"R", b"counts"))
    set_back = database.server.save(database.url)
    opened.write(LogRecord(b"lost"))
    set_back()
    wait_until(lambda: opened.store.is_lost)
    assert "was set back" in opened.write(LogRecord(b"refused"))
    opened.store.close()
    again = database.open(**settings, times=QUICK)
    assert (True, [StateRecord(b"R", b"of a backup")]) == (again.meta.is_set_back, again.records)
    assert opened.meta.disk_id != again.meta.disk_id
    again.store.close()
    assert not database.open(**settings).meta.is_set_back


def test_start_notices_a_set_back_by_the_position_of_the_last_run(database):
    database.filled(LogRecord(b"1"))
    set_back = database.server.save(database.url)
    opened = database.open()
    opened.write(LogRecord(b"lost"))
    opened.store.close()
    again = database.open(last_position=opened.store.position)
    again.store.close()
    set_back()
    assert (False, True) == (
        again.meta.is_set_back,
        database.open(last_position=opened.store.position).meta.is_set_back,
    )


def test_writes_wait_until_a_full_database_has_space(database):
    database.filled(LogRecord(b"1"))
    # A trigger raises the server's own error for a full disk, because a test can't give it a small file system.
    if database.url.kind == "mariadb":
        full = "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114, MESSAGE_TEXT = 'The table is full'"
    else:
        body = "BEGIN RAISE disk_full USING MESSAGE = 'The table is full'; END"
        database.sql(f"CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $${body}$$")
        full = "EXECUTE FUNCTION refuse()"
    database.sql(f"CREATE TRIGGER is_full BEFORE INSERT ON {{log}} FOR EACH ROW {full}")
    opened = database.open()
    opened.send(LogRecord(b"2"))
    wait_until(lambda: opened.store.outage == "The table is full")
    assert opened.completions.empty()
    database.sql("DROP TRIGGER is_full" if database.url.kind == "mariadb" else "DROP TRIGGER is_full ON {log}")
    assert None is opened.completions.get(timeout=30)
    opened.store.close()
    assert [LogRecord(b"1"), LogRecord(b"2")] == database.open().records


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"password": "not-the-password"}, "password authentication failed|Access denied"),
        ({"database": "missing"}, "missing"),
        ({"options": {"sslmode": "verify-full"}}, "certificate"),
        ({"options": {"sslmode": "verify-ca", "sslrootcert": "/nonexistent.pem"}}, "does not exist|can't be read"),
    ],
)
def test_wrong_connection_settings_are_refused_with_their_cause(database, change, message):
    url = dataclasses.replace(database.url, **change)
    with pytest.raises(StoreUnusable, match=message) as refused:
        database.open(url=url)
    assert url.password not in str(refused.value)
    assert "crdtmesh_" not in database.contents()


def test_tls_verifies_the_name_of_the_server(database):
    options = {"sslmode": "verify-full", "sslrootcert": str(database.server.certificate)}
    with pytest.raises(StoreUnusable, match=r"does not match|mismatch"):
        database.open(url=dataclasses.replace(database.url, options=options))
    in_use = {
        "postgresql": "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
        "mariadb": "SELECT variable_value FROM information_schema.session_status WHERE variable_name = 'Ssl_version'",
    }
    for given, version in ((options, "TLSv1.3"), ({"sslmode": "require"}, "TLSv1.3"), ({"sslmode": "disable"}, "")):
        url = dataclasses.replace(database.url, host="localhost", options=given)
        with contextlib.closing(connect(url, url.password)) as connection:
            assert version == (connection.query(in_use[url.kind])[0][0] or "")


def test_server_without_tls_is_accepted_only_if_tls_is_not_required(database):
    server = database.server
    try:
        server.kill()
        server.has_tls = False
        server.start()
        database.filled(LogRecord(b"1"))
        with pytest.raises(StoreUnusable, match="SSL"):
            database.open(url=dataclasses.replace(database.url, options={"sslmode": "require"}))
    finally:
        server.kill()
        server.has_tls = True
        server.start()


def test_missing_privilege_is_refused_at_the_start(database):
    database.filled(LogRecord(b"1"))
    name = database.url.user
    database.sql(f"REVOKE DELETE ON {f'{name}.*' if database.url.kind == 'mariadb' else '{state}'} FROM {name}")
    before = database.contents()
    with pytest.raises(StoreUnusable, match=r"denied.*crdtmesh_"):
        database.open()
    assert before == database.contents()


@pytest.mark.parametrize(
    ("change", "message"),
    [("crdtmesh_schema SET version", "schema version 99"), ("crdtmesh_stores SET format_version", "has format 99")],
)
def test_database_of_a_newer_version_is_refused_and_not_touched(database, change, message):
    database.filled(LogRecord(b"1"))
    database.sql(f"UPDATE {change} = 99")
    before = database.contents()
    with pytest.raises(StoreTooNew, match=message):
        database.open()
    assert before == database.contents()


def test_missing_driver_is_refused_with_the_command_that_installs_it(database, monkeypatch):
    kind = database.url.kind
    monkeypatch.delitem(sys.modules, f"crdtmesh.persistence.sql.{kind}")
    monkeypatch.setitem(sys.modules, {"postgresql": "psycopg", "mariadb": "pymysql"}[kind], None)
    with pytest.raises(StoreUnusable, match=rf"pip install 'crdtmesh\[{kind}\]'"):
        database.open()
