"""Nodes are taken off the voter lists one after the other, with majority confirmation."""

from __future__ import annotations

import asyncio

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import LevelUnreached
from crdtmesh.node.voting import removals
from crdtmesh.node.voting.removals import Removals
from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.agreement.ballots import NO_BALLOT
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from tests.unit.crdtmesh.node.rights.counter_rights_helpers import engines
from tests.unit.crdtmesh.node.rights.own_rights_helpers import enlist
from tests.unit.crdtmesh.node.voting.removals_helpers import SECOND_NS, agree, mesh, separate

LIST = EntryKey("shops", "list", "ORSet")
TILL = EntryKey("shops", "till", "LWWRegister")


def removals_at(name: str, engine: Engine) -> Removals:
    voters = Voters(name, engine.replica, wall_ms=lambda: 1_000)
    return Removals(engine, voters, wall_ms=lambda: 1_000)


@pytest.mark.slow
async def test_concurrent_removals_at_two_nodes_are_serialized() -> None:
    nodes = await mesh(*"abcde")
    seen: set[tuple[str, ...]] = set()

    def see(_: EntryKey) -> None:
        seen.update(engine.replica.voter_list().voters for engine in nodes.values())

    for engine in nodes.values():
        engine.hooks.changed = see

    places = {"a": "e", "b": "d", "c": "c"}
    await asyncio.gather(*(removals_at(place, nodes[place]).remove(gone) for place, gone in places.items()))

    await agree(nodes, *"ab")
    lengths = [len(voters) for voters in seen if voters]
    assert sorted(set(lengths)) == sorted(lengths), f"two lists of one length are two next lists: {seen}"


async def test_removal_without_a_majority_leaves_the_list_as_it_is(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(removals, "REQUEST_TIMEOUT_NS", SECOND_NS // 20)
    nodes = await mesh(*"abc")
    separate(nodes, "a")
    with pytest.raises(LevelUnreached):
        await removals_at("a", nodes["a"]).remove("c")
    assert ("a", "b", "c") == nodes["a"].replica.voter_list().voters


async def test_last_voter_stays_on_the_list() -> None:
    nodes = await mesh("a")
    assert [] == await removals_at("a", nodes["a"]).remove("a")
    assert ("a",) == nodes["a"].replica.voter_list().voters


@pytest.mark.slow
async def test_non_voter_withdraws_once_a_majority_is_reachable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(removals, "REQUEST_TIMEOUT_NS", SECOND_NS // 5)
    monkeypatch.setattr(removals, "_WITHDRAWAL_PAUSE_S", 0.05)
    nodes = await mesh(*"abc")
    separate(nodes, "a")
    own = removals_at("a", nodes["a"])
    own.withdraw()
    await asyncio.sleep(0.3)
    assert ("a", "b", "c") == nodes["a"].replica.voter_list().voters
    for name in "bc":
        nodes["a"].peer_up(name)
        nodes[name].peer_up("a")
    await agree(nodes, *"bc")
    own.close()


@pytest.mark.slow
async def test_recorded_but_unfinished_removal_is_completed_before_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    nodes = await mesh(*"abcd")
    with monkeypatch.context() as patch:
        patch.setattr(Voters, "remove", lambda *_: [])
        await removals_at("a", nodes["a"]).remove("d")
    assert ("a", "b", "c", "d") == nodes["b"].replica.voter_list().voters

    assert ["_mesh"] == await removals_at("b", nodes["b"]).remove("c")
    await agree(nodes, *"ab")


@pytest.mark.slow
async def test_voter_that_confirms_a_removal_has_all_earlier_writes_and_promises() -> None:
    nodes = await mesh(*"abc")
    separate(nodes, "a")
    nodes["b"].replica.update(LIST, [Operation("add", ("milk",))], ticket=None, wall_ms=1_000)
    await nodes["b"].requests.read_at(LIST, MAJORITY, timeout_ns=SECOND_NS)
    ballot = await nodes["b"].requests.prepare(TILL, timeout_ns=SECOND_NS)
    assert NO_BALLOT == nodes["a"].replica._quorum.promises.of(TILL)
    for one, other in ("ab", "ba"):
        nodes[one].peer_up(other)
    separate(nodes, "c")

    await removals_at("b", nodes["b"]).remove("c")

    read = nodes["a"].replica.read(LIST)
    assert read is not None
    assert ("milk",) == read.value()
    assert ballot == nodes["a"].replica._quorum.promises.of(TILL)


async def test_withdrawal_pauses_if_the_disk_refuses_the_removal(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = await mesh(*"ab")
    nodes["a"].persisted(1, "disk full")
    own, attempts = removals_at("a", nodes["a"]), []
    remove = own.remove

    async def counted(node: str) -> list[str]:
        attempts.append(node)
        assert len(attempts) < 10
        return await remove(node)

    monkeypatch.setattr(own, "remove", counted)
    own.withdraw()
    await asyncio.sleep(0.01)
    own.close()
    assert ["a"] == attempts


@pytest.mark.stand_in
async def test_removal_starts_again_if_the_list_changes_while_it_awaits_its_acknowledgements(monkeypatch) -> None:
    nodes = await mesh(*"abcde")
    own, requests = removals_at("a", nodes["a"]), nodes["a"].requests
    acknowledged, lists = requests.acknowledged, []

    async def meet_another_removal(*arguments, **options):
        await acknowledged(*arguments, **options)
        lists.append(nodes["a"].replica.voter_list().voters)
        if len(lists) == 1:
            own.voters.remove("e")
            nodes["a"].wake()
            await agree(nodes, *"abcd")

    monkeypatch.setattr(requests, "acknowledged", meet_another_removal)
    await own.remove("d")

    assert [tuple("abcde"), tuple("abcd")] == lists
    assert tuple("abc") == nodes["a"].replica.voter_list().voters


async def test_only_the_other_of_two_voters_may_remove_a_lost_one_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(removals, "REQUEST_TIMEOUT_NS", SECOND_NS // 20)
    nodes = engines(*"abc")
    for name in "ab":
        enlist(nodes[name], name)
    await agree({name: nodes[name] for name in "ab"}, *"ab")
    while nodes["c"].replica.voter_list().voters != ("a", "b"):  # noqa: ASYNC110 - a list changes without an event
        await asyncio.sleep(0.01)
    separate(nodes, "b")

    with pytest.raises(LevelUnreached):
        await removals_at("c", nodes["c"]).remove_lost("b")
    await removals_at("a", nodes["a"]).remove_lost("b")

    assert ("a",) == nodes["a"].replica.voter_list().voters
