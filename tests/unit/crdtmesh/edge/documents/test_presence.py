"""Presence at a document: which claims of connections and nodes about clients are accepted."""

from __future__ import annotations

from collections.abc import Iterable

from crdtmesh.edge.documents.awareness import GONE, ClientState
from crdtmesh.edge.documents.presence import (
    CLIENTS_MAX,
    OWN_CLIENTS_MAX,
    REMEMBERED_NS,
    RENEWAL_NS,
    SILENCE_NS_MAX,
    Presence,
)

ANN, BOB = 1, 2  # connections of this node


def state(client: int, clock: int, text: str = '{"user":"?"}') -> ClientState:
    return ClientState(client, clock, text)


def presence(reached: Iterable[str] = ("other",)) -> Presence:
    names = {*reached}
    return Presence(names.__contains__)


def test_change_is_told_once_here_and_elsewhere_and_only_the_last_one() -> None:
    here = presence()
    here.take(ANN, [state(7, 1)], now_ns=0)
    here.take(ANN, [state(7, 2)], now_ns=0)

    assert [state(7, 2)] == here.take_untold() == here.take_untold_elsewhere()
    assert [] == here.take_untold() == here.take_untold_elsewhere()


def test_connection_can_not_change_or_remove_the_client_of_another() -> None:
    here = presence()
    here.take(ANN, [state(7, 1)], now_ns=0)
    here.take("other", [state(8, 1)], now_ns=0)
    here.take_untold()

    here.take(BOB, [state(7, 9, GONE), state(8, 9, GONE), state(7, 9, '{"user":"Bob"}')], now_ns=0)
    here.take("other", [state(7, 9, GONE)], now_ns=0)
    here.leave(BOB)

    assert [] == here.take_untold()
    assert [state(7, 1), state(8, 1)] == here.states()


def test_echo_does_not_bring_back_who_has_gone() -> None:
    here = presence()
    here.take(ANN, [state(7, 3)], now_ns=0)
    here.take(BOB, [state(9, 1)], now_ns=0)
    here.leave(ANN)
    here.take(BOB, [state(7, 3), state(7, 2), state(7, 3, GONE)], now_ns=0)

    assert [state(9, 1)] == here.states()


def test_client_that_reconnects_with_its_old_clock_is_visible() -> None:
    here = presence()
    here.take(ANN, [state(7, 3)], now_ns=0)
    here.leave(ANN)
    assert [state(7, 3, GONE)] == here.take_untold()

    assert here.take(3, [state(7, 3)], now_ns=0)

    assert [state(7, 4)] == here.take_untold()  # peers ignore a state with the same clock as the client's removal


def test_client_of_an_unreachable_node_can_reconnect_here() -> None:
    reached = {"other"}
    here = Presence(reached.__contains__)
    here.take("other", [state(7, 30)], now_ns=0)
    assert not here.take(ANN, [state(7, 3)], now_ns=0)

    reached.clear()

    assert here.take(ANN, [state(7, 3)], now_ns=0)
    assert [state(7, 31)] == here.take_untold_elsewhere()


def test_who_comes_hears_of_the_others_with_later_clocks_and_no_change_of_theirs_is_lost() -> None:
    here = presence()
    assert here.take(ANN, [state(7, 3)], now_ns=0)
    here.take("other", [state(8, 1)], now_ns=0)
    here.take_untold()
    for _ in range(3):
        here.renew()
    here.sweep(now_ns=0)
    assert [state(7, 4)] == here.take_untold()

    assert not here.take(ANN, [state(7, 4, "{}")], now_ns=0)
    assert [state(7, 5, "{}")] == here.take_untold()


def test_client_that_adopts_our_clock_causes_no_broadcast() -> None:
    here = presence()
    here.take(ANN, [state(7, 3), state(9, 1)], now_ns=0)
    here.take("other", [state(8, 1)], now_ns=0)
    here.renew()
    here.sweep(now_ns=0)
    assert [state(7, 4), state(8, 1), state(9, 2)] == sorted(here.take_untold())

    assert [(ANN, state(7, 4))] == here.take_own(), "the other one would be lost to it, were it believed"
    assert [] == here.take_own()
    here.take(ANN, [state(7, 4)], now_ns=0)
    assert [] == here.take_untold()

    here.take(ANN, [state(7, 5, "{}")], now_ns=0)
    here.sweep(now_ns=0)
    assert [state(7, 5, "{}")] == here.take_untold()
    assert [] == here.take_own()


def test_client_that_is_behind_catches_up_by_one_step_at_a_time() -> None:
    here = presence()
    here.take("other", [state(7, 30)], now_ns=0)
    here.take("other", [state(7, 31, GONE)], now_ns=0)
    here.take(ANN, [state(7, 3)], now_ns=0)
    for clock in (4, 5):
        here.sweep(now_ns=0)
        assert [(ANN, state(7, clock))] == here.take_own()


def test_client_that_hid_for_a_while_is_still_itself() -> None:
    here = presence()
    here.take(ANN, [state(7, 1)], now_ns=0)
    here.take(ANN, [state(7, 2, GONE)], now_ns=0)
    here.take(ANN, [state(7, 3)], now_ns=0)
    here.renew()
    here.sweep(now_ns=0)
    assert [(ANN, state(7, 4))] == here.take_own()


def test_client_that_another_window_spoke_for_speaks_for_itself() -> None:
    here = presence()
    here.take(ANN, [state(7, 1), state(9, 1)], now_ns=0)
    assert here.take(BOB, [state(9, 1)], now_ns=0)

    here.take(ANN, [state(9, 8, GONE)], now_ns=0)
    here.leave(ANN)

    assert [state(9, 1)] == here.states()


def test_page_whose_timers_rest_is_there_for_as_long_as_its_connection() -> None:
    here = presence()
    here.take(ANN, [state(7, 1)], now_ns=0)
    for clock in range(2, 20):
        here.take_untold()
        here.take_untold_elsewhere()
        here.sweep(now_ns=clock * RENEWAL_NS)
        assert [state(7, clock)] == here.take_untold() == here.take_untold_elsewhere()

    here.leave(ANN)
    assert [] == here.states()


def test_who_is_not_renewed_is_gone_before_30_seconds_and_forgotten_later() -> None:
    here = presence()
    here.take("other", [state(7, 3)], now_ns=0)
    here.sweep(now_ns=SILENCE_NS_MAX)
    assert [state(7, 3)] == here.states()

    here.sweep(now_ns=SILENCE_NS_MAX + 1)
    assert [state(7, 3, GONE)] == here.take_untold()
    assert [] == here.take_untold_elsewhere()  # its own node reports it

    here.sweep(now_ns=REMEMBERED_NS + 1)
    here.take(BOB, [state(7, 1)], now_ns=REMEMBERED_NS + 1)
    assert [state(7, 1)] == here.states()


def test_one_connection_brings_so_many_clients_and_a_document_has_so_many() -> None:
    here = presence()
    here.take(ANN, [state(number, 1) for number in range(2 * OWN_CLIENTS_MAX)], now_ns=0)
    assert OWN_CLIENTS_MAX == len(here.states())

    here.take("other", [state(1_000 + number, 1) for number in range(2 * CLIENTS_MAX)], now_ns=0)
    assert CLIENTS_MAX == len(here.states())
