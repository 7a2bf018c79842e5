"""Rehearsals. The backup comes from a simulated disk; `tests/e2e/calls/test_rehearsal.py` uses those of real nodes."""

import base64
import socket
import traceback
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest

from benchmarks import club
from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.node.data.backups import back_up
from crdtmesh.node.data.store_access import storage_keys
from crdtmesh.persistence.errors import StorageError
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import Counterexample, SimulationWarning, simulated
from crdtmesh.testing.cluster import backup, rehearsal
from crdtmesh.testing.cluster.runs import play
from crdtmesh.testing.cluster.simulation import current
from crdtmesh.testing.cluster.world.store_image import records_of
from tests.unit.crdtmesh.testing.cluster import scenarios

pytestmark = pytest.mark.slow

WRITTEN = datetime(2026, 5, 1, tzinfo=UTC)
MEMBERS = 8
OTHER = scenarios.running(lambda ctx: None)


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    """Has an encrypted backup of four nodes, of which one does not vote."""
    folder, records = tmp_path_factory.mktemp("backup"), []

    async def fill(cluster) -> None:
        await cluster.advance(10)
        client = cluster.client()
        await club.enrol(client, range(MEMBERS), lambda number: 3_600 * (number + 1))
        await club.add_dead_letter(client)
        await client.set("club", "session", ttl="1d").add("token")
        await client.send("app", "worker", "work", delay="1h")
        await client.submit("app", "worker", "work", delay="1h")
        for node in cluster.names:
            await cluster.client(node).counter("club", "towels", kind="BoundedCounter").increment(5)
        await cluster.settle()
        records.extend(records_of(current().simulation.machines["n1"].disk.image.load()))

    start_ms = round(WRITTEN.timestamp() * 1_000)
    run = play(fill, [club.first, OTHER], 1_000, count=4, settings={"voters_max": 3}, start_ms=start_ms)
    assert run.error is None
    store = SqliteStore(SqliteOptions(directory=folder / "data", node="n1", cluster="gym"), lambda *_: None)
    store.open()
    store.write(1, records)
    store.close()
    for name in ("key", "other"):
        (folder / name).touch(0o600)
        (folder / name).write_bytes(base64.b64encode(name.encode().ljust(32)))
    back_up(folder / "data", folder / "backup", keys=storage_keys(NodeConfig(storage_key_file=folder / "key")))
    return folder


@pytest.fixture
def rehearsed(folder: Path, monkeypatch):
    monkeypatch.setattr(club, "bank", club.Bank())
    return partial(simulated, backup=str(folder / "backup"), storage_key_file=folder / "key", allow_network=True)


async def overdue_work(cluster) -> None:
    known = [each.id for each in await cluster.dead_letters()]
    await cluster.advance(10)
    club.bank = cluster.outside(club.Bank())
    await cluster.recover()
    dead = await cluster.dead_letters()
    assert known == [each.id for each in dead], dead
    assert MEMBERS == len(club.bank.charges)


@pytest.mark.long
def test_coming_days_run_from_the_last_write_and_other_systems_give_one_warning(rehearsed) -> None:
    @rehearsed(club.first)
    async def test(cluster) -> None:
        assert 3 == len(cluster.names)
        assert timedelta(0) < cluster.now - WRITTEN < timedelta(minutes=1)
        await cluster.recover()
        client = cluster.client(cluster.names[-1])
        assert await client.set("club", "session").get()
        await client.counter("club", "towels", kind="BoundedCounter").decrement(20)
        await cluster.advance("2d")
        assert ["refund"] == [each.id for each in await cluster.dead_letters()]
        assert MEMBERS == len(club.bank.charges)
        assert {"days": 2} == await client.invoke("club", "books", "get")
        assert not await client.set("club", "session").get()

    with pytest.warns(SimulationWarning, match=r"does not host: app\.") as caught:
        test()

    assert 1 == len(caught)


def test_overdue_work_waits_for_the_first_recover(rehearsed) -> None:
    rehearsed(club.first, OTHER, now=WRITTEN + timedelta(days=3))(overdue_work)()


@pytest.mark.long
@pytest.mark.parametrize("show_values", [False, True])
def test_broken_release_fails_with_its_traceback_and_shows_values_only_on_request(rehearsed, show_values) -> None:
    with pytest.raises(Counterexample, match=r"(?s)in renew.*KeyError: 'founder'") as found:
        rehearsed(club.second, now=WRITTEN + timedelta(days=1), show_values=show_values)(overdue_work)()

    assert "does not repeat" not in str(found.value)
    assert show_values == ("secret-" in "".join(traceback.format_exception(found.value)))
    assert show_values != ("Bank.charge(<str>, cents=<int>, key=<str>) -> <str>" in found.value.story)


@pytest.mark.long
def test_dead_letter_is_retried_after_a_rolling_release(rehearsed) -> None:
    @rehearsed(club.first, OTHER)
    async def test(cluster) -> None:
        for node in cluster.names:
            await cluster.recover()
            cluster.restart(node, club.second, OTHER)
        await cluster.recover()
        club.bank.rates["CHF"] = 2
        assert [True] == await cluster.client().retry_calls("refund")
        assert 1_800 == await cluster.client().job("refund").result()

    test()


@pytest.mark.long
def test_new_work_for_another_system_waits_until_the_test_releases_that(rehearsed) -> None:
    reports = []
    office = System("office")

    @office.actor("desk", unnamed=True)
    class Desk:
        @action
        def report(self, ctx: Context) -> None:
            reports.append(ctx.ref.name)

    sender = scenarios.running(lambda ctx: ctx.effect("d1", "report", parent="desk", system="office", keep=True))

    @rehearsed(club.first, sender)
    async def test(cluster) -> None:
        await cluster.recover()
        await cluster.advance("12h")
        cluster.restart(cluster.names[0], club.first, sender, office)
        await cluster.recover()
        await cluster.settle()
        assert ["d1", "d1"] == reports

    test()


def test_forgotten_recover_is_named(rehearsed, monkeypatch) -> None:
    monkeypatch.setattr(rehearsal, "_HOSTLESS_POLLS_MAX", 5)
    with pytest.raises(Counterexample, match=r"no host has started.*recover"):
        rehearsed(club.first)(overdue_work)()


def test_machine_with_a_network_is_refused(folder: Path, monkeypatch) -> None:
    monkeypatch.setattr(socket, "if_nameindex", lambda: [(1, "lo"), (2, "tunl0")])
    backup.require_no_network()

    monkeypatch.setattr(socket, "if_nameindex", lambda: [(1, "lo"), (2, "eth0")])
    with pytest.raises(RuntimeError, match=r"eth0.*unshare -rn pytest"):
        simulated(club.first, backup=folder / "backup")(overdue_work)()


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"count": 3}, ValueError, "the backup's voters"),
        ({"now": WRITTEN}, ValueError, "last write, which was at 2026-05-01"),
        ({"now": WRITTEN.replace(tzinfo=None)}, ValueError, "with a time zone"),
        ({"backup": "absent"}, StorageError, "there is no backup absent"),
        ({"backup": None}, ConfigError, "only decrypts"),
        ({"storage_key_file": None}, StorageError, "encrypted"),
        ({"storage_key_file": "other"}, StorageError, "encrypted.*storage_key_file="),
        ({"storage_key_file": "absent"}, ConfigError, "storage_key_file"),
    ],
)
def test_wrong_option_is_named(rehearsed, folder: Path, monkeypatch, options: dict, error, message: str) -> None:
    monkeypatch.chdir(folder)
    with pytest.raises(error, match=message):
        rehearsed(club.first, **options)(overdue_work)()


def test_too_many_voters_are_refused(rehearsed, monkeypatch) -> None:
    monkeypatch.setattr(backup, "COUNT_MAX", 2)
    with pytest.raises(ValueError, match="has 3 voters, but at most 2"):
        rehearsed(club.first)(overdue_work)()


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: b"",
        lambda data: b"text",
        lambda data: data[: len(data) // 2],
        lambda data: data[:-4_000] + bytes(4_000),
    ],
)
def test_damaged_file_is_named(rehearsed, folder: Path, tmp_path: Path, damage) -> None:
    (tmp_path / "night").write_bytes(damage((folder / "backup").read_bytes()))
    with pytest.raises(StorageError) as found:
        rehearsed(club.first, backup=tmp_path / "night")(overdue_work)()

    assert found.match("night.*damaged.*pass another backup")
