"""Each black-box checker reports a violation if, and only if, its guarantee is broken."""

from typing import Any

from simulations.blackbox.checks import READS_MISS_NS
from simulations.blackbox.promises import ALL, broken, chosen
from simulations.blackbox.record import Kind, Record, Request
from simulations.clients.history import Outcome

OK, FAILED, UNKNOWN = Outcome.OK, Outcome.FAILED, Outcome.UNKNOWN


class Told(Record):
    """Builds a record of calls, which are sequential unless stated otherwise."""

    def __init__(self, *shown: str, **more: Any) -> None:
        super().__init__(nodes=3, finals={"t": {"n1": shown, "n2": shown}}, **more)

    def tell(self, kind: Kind, element: str = "", answer: Any = None, outcome: Outcome = OK, **more: Any) -> Request:
        number = len(self.requests)
        times = {"began_ns": 10 * number + 1, "ended_ns": 10 * number + 9}
        fields = {"number": number, "kind": kind, "node": "n1", "target": "t", "element": element, **times, **more}
        request = Request(answer=answer, outcome=outcome, **fields)
        self.requests.append(request)
        return request

    def broken(self) -> set[str]:
        return {text.partition(":")[0] for text in broken(self, chosen(ALL))}


def test_acknowledged_calls_in_the_order_of_their_answers_break_nothing() -> None:
    told = Told("a", "b")
    told.tell(Kind.ADD, "a", 1)
    told.tell(Kind.SHOW, answer=["a"])
    told.tell(Kind.ADD, "b", 2)
    told.tell(Kind.ADD, "c", outcome=UNKNOWN)
    told.tell(Kind.ADD, "d", outcome=FAILED)
    assert set() == told.broken()


def test_lost_acknowledged_call_is_detected_unless_most_disks_were_lost() -> None:
    told = Told()
    told.tell(Kind.ADD, "a")
    assert {"acknowledged_once"} == told.broken()
    told.losses = [("n1", 5)]
    assert {"acknowledged_once"} == told.broken()
    told.losses = [("n1", 5), ("n3", 5)]
    assert set() == told.broken()
    told.losses, told.still_lost = [("n1", 5)], [("n3", 5)]
    assert set() == told.broken()


def test_refused_call_with_an_effect_and_a_call_done_twice_are_seen() -> None:
    told = Told("a")
    told.tell(Kind.ADD, "a", outcome=FAILED)
    assert {"acknowledged_once"} == told.broken()
    told = Told("a", "a")
    told.tell(Kind.ADD, "a", outcome=UNKNOWN)
    assert {"acknowledged_once"} == told.broken()


def test_two_calls_at_one_position_are_detected() -> None:
    told = Told("a", "b")
    told.tell(Kind.ADD, "a", 1)
    told.tell(Kind.ADD, "b", 1)
    assert {"one_order"} == told.broken()


def test_order_against_real_time_is_detected_unless_calls_overlap() -> None:
    told = Told("b", "a")
    told.tell(Kind.ADD, "a", 2)
    late = told.tell(Kind.ADD, "b", 1)
    assert {"one_order"} == told.broken()
    late.began_ns = 5
    assert set() == told.broken()


def test_read_that_lacks_an_earlier_call_or_shows_another_order_is_seen() -> None:
    told = Told("a", "b")
    told.tell(Kind.ADD, "a", 1)
    told.tell(Kind.SHOW, answer=[])
    assert set() == told.broken(), "a read may miss a very recent call at another node"
    told.tell(Kind.SHOW, answer=[], began_ns=READS_MISS_NS + 10, ended_ns=READS_MISS_NS + 20)
    assert {"one_order"} == told.broken()
    told = Told("a", "b")
    told.tell(Kind.SHOW, answer=["b"])
    told.tell(Kind.ADD, "a", 1)
    assert {"one_order"} == told.broken()


def test_session_that_misses_its_own_write_or_an_earlier_read_is_seen() -> None:
    told = Told()
    told.tell(Kind.PUT, "milk", ["milk"])
    told.tell(Kind.GET, answer=["eggs"], node="n2")
    assert {"session_sees_itself"} == told.broken()
    told = Told()
    told.tell(Kind.GET, answer=["eggs"])
    told.tell(Kind.GET, answer=[], node="n2")
    assert {"session_sees_itself"} == told.broken()


def test_other_sessions_and_calls_at_the_same_time_promise_nothing_to_a_read() -> None:
    told = Told()
    told.tell(Kind.PUT, "milk", ["milk"], session=1)
    told.tell(Kind.PUT, "eggs", ["eggs"], ended_ns=100)
    told.tell(Kind.GET, answer=[])
    assert set() == told.broken()


def test_touched_set_that_is_gone_is_seen_unless_a_clock_was_wrong() -> None:
    told = Told("eggs")
    told.tell(Kind.TOUCH, answer=["milk", "eggs"])
    assert {"touched_lives"} == told.broken()
    told.clocks_erred = True
    assert set() == told.broken()


def test_delayed_call_may_run_twice_but_must_run() -> None:
    told = Told("a", "a")
    told.tell(Kind.LATER, "a")
    told.tell(Kind.RING, "a")
    assert set() == told.broken()
    told.tell(Kind.RING, "b")
    assert {"later_is_made"} == told.broken()
    told.tell(Kind.LATER, "c")
    assert {"acknowledged_once", "later_is_made"} == told.broken()


def test_seat_that_changes_hands_in_order_breaks_nothing() -> None:
    told = Told("c")
    told.tell(Kind.LOOK, answer="")
    told.tell(Kind.SWAP, "a", (True, "a"))
    told.tell(Kind.SWAP, "b", (False, "a"))
    told.tell(Kind.SWAP, "c", expected="a", outcome=UNKNOWN)
    told.tell(Kind.SWAP, "d", expected="a", outcome=FAILED)
    told.tell(Kind.LOOK, answer="c")
    assert set() == told.broken()


def test_seat_taken_twice_from_one_holder_is_detected() -> None:
    told = Told("b")
    told.tell(Kind.SWAP, "a", (True, "a"))
    told.tell(Kind.SWAP, "b", (True, "b"))
    assert {"seats_in_order"} == told.broken()


def test_seat_that_was_refused_and_taken_all_the_same_is_seen() -> None:
    for refused in ({"answer": (False, "")}, {"outcome": FAILED}):
        told = Told("a")
        told.tell(Kind.SWAP, "a", **refused)
        assert {"seats_in_order"} == told.broken()


def test_repeat_under_an_id_whose_time_is_over_may_find_a_later_value() -> None:
    told = Told("b")
    told.tell(Kind.SWAP, "a", (False, "b"))
    told.tell(Kind.SWAP, "b", (True, "b"), expected="a")
    assert {"seats_in_order"} == told.broken()
    told.clocks_erred = True
    assert set() == told.broken()


def test_stale_register_read_is_detected() -> None:
    told = Told("b")
    told.tell(Kind.SWAP, "a", (True, "a"))
    told.tell(Kind.SWAP, "b", (True, "b"), expected="a")
    told.tell(Kind.LOOK, answer="a")
    assert {"seats_in_order"} == told.broken()


def test_seat_that_nodes_show_differently_is_seen() -> None:
    told = Told("a")
    told.finals["t"]["n3"] = ()
    told.tell(Kind.SWAP, "a", (True, "a"))
    assert {"seats_in_order"} == told.broken()


def test_tokens_that_fall_or_come_twice_are_seen() -> None:
    for tokens, expected in (((1, 5, 9), set()), ((5, 5), {"tokens_rise"}), ((5, 4), {"tokens_rise"})):
        told = Told()
        for token in tokens:
            told.tell(Kind.HOLD, answer=token)
        assert expected == told.broken()
