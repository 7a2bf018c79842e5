"""The list of guarantees: which are checked by default, and which can be selected."""

import pytest

from simulations.blackbox.promises import ALL, PROMISES, chosen


def test_runs_check_the_default_guarantees_unless_others_are_selected() -> None:
    assert tuple(promise.name for promise in PROMISES if promise.is_checked) == chosen("")
    assert len(PROMISES) == len(chosen(ALL))
    assert ("one_order", "later_is_made") == chosen("one_order, later_is_made")


def test_unknown_promise_is_refused_with_the_known_ones() -> None:
    with pytest.raises(ValueError, match=r"no promise 'order'; known: all, .*one_order"):
        chosen("order")
