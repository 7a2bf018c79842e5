"""Stores behind a pooler, with a synchronous standby, and with several hosts."""

import contextlib
import dataclasses
from concurrent.futures import ThreadPoolExecutor

import pytest

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.errors import StartError
from crdtmesh.persistence.base import LogRecord, StateRecord
from crdtmesh.persistence.errors import StoreUnreachable
from crdtmesh.persistence.sql.connection import atomically
from crdtmesh.persistence.sql.drivers import connect
from crdtmesh.trial.local_node import free_ports
from tests.e2e.watch import status
from tests.stores.nodes import store_flags
from tests.stores.servers import Mariadb, Postgresql, program
from tests.stores.stand import PATIENT, Stand, wait_until
from tests.stores.topologies import PgBouncer, Standby, VanishingLine, with_hosts

WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


@pytest.fixture
def pooler(postgresql):
    try:
        program("pgbouncer")
    except FileNotFoundError as error:
        pytest.skip(str(error))
    with PgBouncer(postgresql.url) as started:
        yield started
        postgresql.close()


def test_store_leaves_nothing_in_the_sessions_of_a_transaction_pooler(postgresql, pooler):
    url = with_hosts(postgresql.url, pooler)
    opened, rows = postgresql.open(url=url), [LogRecord(b"'%%s\\\0%d" % number) for number in range(20)]
    leaks = "SELECT name FROM pg_settings WHERE source = 'session' UNION SELECT name FROM pg_prepared_statements"
    with pytest.importorskip("psycopg").connect(url.text(with_password=True), prepare_threshold=None) as other:
        for row in rows:
            assert {("application_name",)} >= set(other.execute(leaks))
            assert None is opened.write(row)
            other.rollback()
    assert None is opened.write(StateRecord(b"k", b"v"))
    opened.store.close()
    assert [StateRecord(b"k", b"v"), *rows] == postgresql.open(url=url).records


def test_writer_commits_synchronously_whatever_the_defaults_of_its_user(postgresql, pooler):
    postgresql.sql(f"ALTER ROLE {postgresql.url.user} SET synchronous_commit = local")
    postgresql.sql(f"ALTER ROLE {postgresql.url.user} SET default_transaction_isolation = serializable")
    pooler.kill()
    pooler.start()
    sql = "SELECT current_setting('synchronous_commit'), current_setting('transaction_isolation')"
    for url in (postgresql.url, with_hosts(postgresql.url, pooler)):
        with contextlib.closing(connect(url, url.password)) as connection:
            connection.prepare_writer()
            assert [("on", "read committed")] == connection.query(sql)
            with atomically(connection):
                assert [("on", "read committed")] == connection.query(sql)


@pytest.mark.usefixtures("postgresql")  # skips the test if PostgreSQL is not installed
def test_commit_is_acknowledged_only_once_the_standby_has_it_and_survives_a_failover(tmp_path):
    with Postgresql() as primary, Standby(primary) as standby, contextlib.closing(Stand(tmp_path, primary)) as stand:
        stand.sql(f"ALTER ROLE {stand.url.user} SET client_min_messages = error")
        primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
        wait_until(lambda: primary.sql("SELECT sync_state FROM pg_stat_replication") == [("sync",)])
        url = with_hosts(stand.url, standby, primary)
        # Without renewals, the statement that waits for the standby is the commit.
        opened = stand.open(url=url, times=dataclasses.replace(PATIENT, renewal_s=600))
        standby.kill()
        opened.send(LogRecord(b"once"))
        for interruption in ("pg_cancel_backend", "pg_terminate_backend", "pg_cancel_backend"):
            wait_until(lambda: primary.sql(f"SELECT pid {WAITING}"))
            [(pid, _)] = primary.sql(f"SELECT pid, {interruption}(pid) {WAITING}")
            wait_until(lambda pid=pid: primary.sql(f"SELECT pid {WAITING} AND pid <> {pid}"))
            assert opened.completions.empty()
        standby.start()
        assert None is opened.completions.get(timeout=30)

        primary.kill()
        standby.sql("SELECT pg_promote()")
        assert None is opened.write(LogRecord(b"next"))
        opened.store.close()
        assert [LogRecord(b"once"), LogRecord(b"next")] == stand.open(url=url).records


def test_url_with_a_providers_options_skips_a_host_that_is_down(database):
    options = "ssl-mode=REQUIRED" if database.url.kind == "mariadb" else "ssl=true&keepalives_idle=3&gssencmode=disable"
    url = DatabaseUrl.parse(f"{database.url.text(with_password=True)}?{options}")
    [closed] = free_ports(1)
    database.filled(LogRecord(b"1"), url=dataclasses.replace(url, port=closed, fallbacks=url.addresses))
    assert [LogRecord(b"1")] == database.open().records


@pytest.mark.parametrize("database", ["mariadb"], indirect=True)
def test_semi_synchronous_replication_that_can_turn_asynchronous_is_unsafe(database, servers):
    steps = (
        ("timeout", "10000", ""),
        ("enabled", "ON", "rpl_semi_sync_master_timeout = 10000"),
        ("timeout", "31536000000", ""),
        ("wait_no_slave", "OFF", "rpl_semi_sync_master_wait_no_slave = OFF"),
    )
    server = servers("mariadb")
    with contextlib.closing(connect(database.url, database.url.password)) as connection, contextlib.ExitStack() as undo:
        for name, value, expected in steps:
            undo.callback(server.sql, f"SET GLOBAL rpl_semi_sync_master_{name} = DEFAULT")
            server.sql(f"SET GLOBAL rpl_semi_sync_master_{name} = {value}")
            assert expected == connection.unsafe_setting()


@pytest.fixture(scope="module")
def logging_mariadb(servers):
    """A server with a binary log, and without TLS."""

    class Logging(Mariadb):
        def _command(self):
            return [*super()._command(), "--log-bin=binary"]

    servers("mariadb")  # skips the test if MariaDB is not installed
    server = Logging()
    server.has_tls = False
    with server:
        yield server


def test_binary_log_that_is_not_synced_at_each_commit_is_unsafe(logging_mariadb):
    url = logging_mariadb.new_database()
    with contextlib.closing(connect(url, url.password)) as connection:
        for flushes, syncs, expected in ((1, 0, "sync_binlog = 0"), (1, 9, "sync_binlog = 9"), (3, 0, ""), (1, 1, "")):
            logging_mariadb.sql(f"SET GLOBAL innodb_flush_log_at_trx_commit = {flushes}, GLOBAL sync_binlog = {syncs}")
            assert expected == connection.unsafe_setting()


async def test_unsynced_binary_log_refuses_only_the_first_store_of_a_cluster(logging_mariadb, nodes):
    flags = store_flags(logging_mariadb.new_database())
    logging_mariadb.sql("SET GLOBAL innodb_flush_log_at_trx_commit = 1, GLOBAL sync_binlog = 0")
    for _ in range(2):  # a refusal leaves no store behind
        with pytest.raises(StartError, match="set sync_binlog = 1"):
            await nodes.start("a", *flags)

    logging_mariadb.sql("SET GLOBAL sync_binlog = 1")
    first = await nodes.start("a", *flags)
    logging_mariadb.sql("SET GLOBAL sync_binlog = 0")
    added = await nodes.start("b", *flags, join=[first])

    assert any("sync_binlog = 0" in warning for warning in (await status(added)).warnings)


@pytest.mark.parametrize("options", ["sslmode=prefer", "sslrootcert={0.certificate}", "unix_socket={0.folder}/socket"])
def test_refused_login_aborts_no_handshake_with_a_server_without_tls(logging_mariadb, options):
    url = DatabaseUrl.parse(
        f"{logging_mariadb.new_database().text(with_password=True)}?{options.format(logging_mariadb)}"
    )
    connections = "SHOW GLOBAL STATUS LIKE 'Connections'"
    with contextlib.closing(connect(url, url.password)) as observer:
        [(_, before)] = observer.query(connections)
        with pytest.raises(StoreUnreachable, match="Access denied"):
            connect(url, "outdated")
        [(_, after)] = observer.query(connections)
    assert 1 == int(after) - int(before)


@pytest.mark.parametrize("is_pooled", [True, False], ids=["pooled", "direct"])
def test_server_frees_the_locks_of_a_writer_that_vanishes_within_a_statement(
    postgresql, pooler, is_pooled, monkeypatch
):
    monkeypatch.setattr("crdtmesh.persistence.sql.postgresql.IDLE_TIMEOUT_S", 2)
    postgresql.filled(LogRecord(b"1"))
    with ThreadPoolExecutor() as threads, VanishingLine(pooler.port if is_pooled else postgresql.url.port) as line:
        connection = connect(with_hosts(postgresql.url, line), postgresql.url.password)
        connection.prepare_writer()
        connection.execute("BEGIN")
        [(store,)] = connection.query("SELECT id FROM crdtmesh_stores FOR UPDATE")
        sending = threads.submit(connection.insert, "crdtmesh_state", store, [(b"key", 0, 0, bytes(2 * line.BYTES))])
        sending.add_done_callback(lambda _: connection.close())
        wait_until(lambda: postgresql.sql("SELECT id FROM crdtmesh_stores FOR UPDATE SKIP LOCKED"))
    assert isinstance(sending.exception(), StoreUnreachable)
