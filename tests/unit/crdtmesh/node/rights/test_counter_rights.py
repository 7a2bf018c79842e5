"""A stopping node transfers its rights in bounded counters to a node that keeps running."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.rights import counter_rights
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.state.counter_shares import own_rights
from tests.unit.crdtmesh.node.rights.counter_rights_helpers import KEY, change, engines

OTHER = EntryKey("shops", "visitors", "PNCounter")


"""Has a message of a link, named by sender and receiver, arrive some time."""


async def test_heir_may_take_what_the_stopping_node_held() -> None:
    both = engines("a", "b")
    change(both["a"], KEY, "increment", 10)
    change(both["a"], KEY, "decrement", 3)
    change(both["a"], OTHER, "increment", 5)

    assert 1 == await counter_rights.transfer_rights(both["a"], ["b"], wall_ms=1_000)

    change(both["b"], KEY, "decrement", 7)
    view = both["b"].replica.read(KEY)
    assert view is not None
    assert {"rights": {}, "value": 0} == view.value()


async def test_a_peer_that_stops_as_well_is_no_heir() -> None:
    three = engines("a", "b", "c")
    change(three["a"], KEY, "increment", 10)
    await three["b"].drain()

    assert 1 == await counter_rights.transfer_rights(three["a"], ["b", "c"], wall_ms=1_000)

    change(three["c"], KEY, "decrement", 10)


@pytest.mark.parametrize("votes", [True, False])
async def test_node_that_will_return_does_not_warn_if_its_peers_stop_too(caplog, votes) -> None:
    three = engines("a", "b", "c")
    change(three["a"], KEY, "increment", 10)
    await three["b"].drain()
    await three["c"].drain()
    caplog.set_level("INFO")

    assert 0 == await counter_rights.transfer_rights(three["a"], ["b"], wall_ms=1_000, will_return=True, votes=votes)

    assert "rights.kept" in caplog.text
    assert "rights.stranded" not in caplog.text


async def test_rights_stay_where_they_are_without_an_heir(caplog: pytest.LogCaptureFixture) -> None:
    alone = engines("a")["a"]
    assert 0 == await counter_rights.transfer_rights(alone, [], wall_ms=1_000)
    assert "rights.stranded" not in caplog.text
    change(alone, KEY, "increment", 10)
    assert 0 == await counter_rights.transfer_rights(alone, ["gone"], wall_ms=1_000)
    assert "rights.stranded" in caplog.text
    change(alone, KEY, "decrement", 10)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stopped", "will_return", "kept"),
    [((), True, 0), (("b",), True, 10), (("b",), False, 0)],
    ids=["first to stop", "a majority is off", "leaves"],
)
async def test_voter_keeps_its_rights_if_the_voters_that_are_off_could_form_a_majority(
    monkeypatch: pytest.MonkeyPatch, stopped: tuple[str, ...], will_return: bool, kept: int
) -> None:
    monkeypatch.setattr(counter_rights, "_ASK_TIMEOUT_NS", 500_000_000 if stopped else 30_000_000_000)
    three = engines("a", "b", "c")
    voters = [Operation("add", (name,)) for name in three]
    three["a"].replica.update(voters_key(MESH_SYSTEM), voters, ticket=None, wall_ms=1_000)
    change(three["a"], KEY, "increment", 10)
    for name in stopped:
        await three[name].drain()

    await counter_rights.transfer_rights(three["a"], ["b", "c"], wall_ms=1_000, will_return=will_return)

    assert kept == own_rights(three["a"].replica, KEY)


async def test_stopping_node_scans_its_counters_in_bounded_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    engine, count = engines("a", "b")["a"], 3 * counter_rights.AT_ONCE
    for number in range(count):
        change(engine, KEY._replace(key=f"stock-{number}"), "increment", 1)
    scans = Mock(wraps=counter_rights.held_in)
    monkeypatch.setattr(counter_rights, "held_in", scans)
    transfer = asyncio.create_task(counter_rights.transfer_rights(engine, ["b"], wall_ms=1_000))
    await asyncio.sleep(0)
    assert [counter_rights.AT_ONCE] == [len(list(call.args[1])) for call in scans.call_args_list]
    assert count == await transfer


@pytest.mark.parametrize(
    ("before", "after"),
    [((43, 22, 22), (0, 43, 44)), ((20, 50, 15), (0, 50, 35)), ((20, 0, 15), (0, 18, 17)), ((20, 0, 0), (0, 10, 10))],
    ids=["equal shares", "unequal shares", "one peer sells", "no peer sells"],
)
@pytest.mark.parametrize("will_return", [True, False])
async def test_stopping_node_evens_out_the_shares_of_all_running_voters(before, after, will_return: bool) -> None:
    three = engines("a", "b", "c")
    voters = [Operation("add", (name,)) for name in three]
    three["a"].replica.update(voters_key(MESH_SYSTEM), voters, ticket=None, wall_ms=1_000)
    change(three["a"], KEY, "increment", sum(before))
    for name, amount in zip("bc", before[1:], strict=True):
        transfer = Operation("transfer", (three[name].replica.replica_id.hex(), amount))
        three["a"].replica.update(KEY, [transfer], ticket=None, wall_ms=1_000)

    assert 1 == await counter_rights.transfer_rights(three["a"], ["b", "c"], wall_ms=1_000, will_return=will_return)

    assert after == tuple(own_rights(engine.replica, KEY) for engine in three.values())
