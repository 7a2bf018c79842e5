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


def test_only_the_latest_change_is_sent_once_locally_and_to_peers() -> None:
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


def test_echo_does_not_restore_a_departed_client() -> None:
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


def test_new_editor_gets_later_clocks_without_losing_changes_of_others() -> None:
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

    assert [(ANN, state(7, 4))] == here.take_own(), "only the client that adopts our clock gets its own state back"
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


def test_client_keeps_its_identity_after_hiding() -> None:
    here = presence()
    here.take(ANN, [state(7, 1)], now_ns=0)
    here.take(ANN, [state(7, 2, GONE)], now_ns=0)
    here.take(ANN, [state(7, 3)], now_ns=0)
    here.renew()
    here.sweep(now_ns=0)
    assert [(ANN, state(7, 4))] == here.take_own()


def test_client_regains_its_state_after_another_window_relayed_it() -> None:
    here = presence()
    here.take(ANN, [state(7, 1), state(9, 1)], now_ns=0)
    assert here.take(BOB, [state(9, 1)], now_ns=0)

    here.take(ANN, [state(9, 8, GONE)], now_ns=0)
    here.leave(ANN)

    assert [state(9, 1)] == here.states()


def test_client_with_suspended_timers_stays_present_while_connected() -> None:
    here = presence()
    here.take(ANN, [state(7, 1)], now_ns=0)
    for clock in range(2, 20):
        here.take_untold()
        here.take_untold_elsewhere()
        here.sweep(now_ns=clock * RENEWAL_NS)
        assert [state(7, clock)] == here.take_untold() == here.take_untold_elsewhere()

    here.leave(ANN)
    assert [] == here.states()


def test_unrenewed_client_expires_within_30_seconds_and_is_later_forgotten() -> None:
    here = presence()
    here.take("other", [state(7, 3)], now_ns=0)
    here.sweep(now_ns=SILENCE_NS_MAX)
    assert [state(7, 3)] == here.states()

    here.sweep(now_ns=SILENCE_NS_MAX + 1)
    assert [state(7, 3, GONE)] == here.take_untold()
    assert [] == here.take_untold_elsewhere()  # the client's own node reports its departure to the other nodes

    here.sweep(now_ns=REMEMBERED_NS + 1)
    here.take(BOB, [state(7, 1)], now_ns=REMEMBERED_NS + 1)
    assert [state(7, 1)] == here.states()


def test_clients_are_limited_per_connection_and_per_document() -> None:
    here = presence()
    here.take(ANN, [state(number, 1) for number in range(2 * OWN_CLIENTS_MAX)], now_ns=0)
    assert OWN_CLIENTS_MAX == len(here.states())

    here.take("other", [state(1_000 + number, 1) for number in range(2 * CLIENTS_MAX)], now_ns=0)
    assert CLIENTS_MAX == len(here.states())
