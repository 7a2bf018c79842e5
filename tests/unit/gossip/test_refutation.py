"""How often a node refutes claims about itself."""

from random import Random

import pytest

from gossip.codec import encode
from gossip.config import LAN
from gossip.identity import Endpoint, NodeName
from gossip.messages import Suspect
from gossip.outputs import NameConflict, Refuted
from gossip.refutation import REFUTATIONS_BURST
from gossip.swim import Swim
from tests.unit.gossip.harness import SECOND, World, present

SOURCE = Endpoint("10.0.0.9", 7946)


def accuse(swim: Swim, *, now_ns: int) -> None:
    claim = Suspect(swim.local.incarnation, swim.local.name, NodeName("forger"))
    swim.receive(encode(claim), SOURCE, now_ns=now_ns)


@pytest.mark.slow
def test_a_flood_of_accusations_is_refuted_at_a_bounded_rate() -> None:
    swim = World().add("a")
    for number in range(10_000):
        now_ns = number * SECOND // 1_000
        accuse(swim, now_ns=now_ns)
        swim.tick(now_ns=now_ns)

    refuted = [event for event in swim.take_events() if isinstance(event, Refuted)]
    assert REFUTATIONS_BURST < len(refuted) <= REFUTATIONS_BURST + 10


def test_an_accusation_that_has_to_wait_is_refuted_in_its_turn() -> None:
    swim = World().add("a")
    for _ in range(REFUTATIONS_BURST + 1):
        accuse(swim, now_ns=0)
    before = swim.local.incarnation
    swim.tick(now_ns=SECOND)

    assert before + 1 == swim.local.incarnation
    assert REFUTATIONS_BURST + 2 == swim.local.incarnation


def test_a_node_knows_its_own_address_however_it_is_written() -> None:
    swim = Swim(LAN, name="a", endpoint=Endpoint("FD00:0::2", 7946), rng=Random(1), now_ns=0)
    swim.receive(encode(swim.local.announcement()), SOURCE, now_ns=0)

    assert Endpoint("fd00::2", 7946) == swim.local.endpoint
    assert not any(isinstance(event, NameConflict) for event in swim.take_events())


def test_a_node_whose_address_changes_is_known_at_the_new_one_when_the_old_one_is_found_dead() -> None:
    world = World()
    a, b, c = world.cluster(3)
    world.run(10)
    del world.nodes[c.local.endpoint]
    moved = Endpoint("10.0.7.7", 7946)
    world.nodes[moved] = c
    world.act(c, lambda now_ns: c.move(moved, now_ns=now_ns))

    def is_back() -> bool:
        return all(
            (n3 := swim.member("n3")) is not None and (n3.is_alive, n3.endpoint) == (True, moved) for swim in (a, b)
        )

    assert world.run_until(is_back, within=60) < 30
    world.run(60)
    assert is_back()
    assert {"n1", "n2", "n3"} == present(c)


@pytest.mark.parametrize("is_first_notice_lost", [False, True])
def test_new_address_is_accepted_although_the_former_one_still_responds(is_first_notice_lost: bool) -> None:
    world = World()
    a, b, c = world.cluster(3)
    world.run(10)
    moved = Endpoint("10.0.7.7", 7946)
    world.nodes[moved] = c

    def move(now_ns: int) -> None:
        c.move(moved, now_ns=now_ns)
        if is_first_notice_lost:
            c.take_outgoing()

    world.act(c, move)
    world.run(5)

    assert [moved, moved] == [swim.member("n3").endpoint for swim in (a, b)]
    assert {"n1", "n2", "n3"} == present(a)
