"""A correct `reclaim` never overdraws a bounded counter, and a mistaken one only within the documented bound."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.crdts import BOUNDED_COUNTER, InvalidOperation, Operation, State
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.counters.counter_bounded import BoundedStore

_acts = st.sampled_from(["increment", "decrement", "decrement", "transfer", "hear"])
_amounts = st.integers(1, 6)


class Run:
    """One run of a node, with its copy of the counter."""

    def __init__(self, table: ReplicaTable, replica_id: bytes) -> None:
        self.replica_id = replica_id
        self.state: State[BoundedStore] = State(BOUNDED_COUNTER, table, replica_id=replica_id)

    def rights_of(self, run: Run) -> int:
        """Returns what `run` may spend, according to this replica."""
        return BOUNDED_COUNTER.rights(self.state.delta().store).get(run.replica_id, 0)

    def reclaim(self, gone: Run) -> None:
        """Takes over the rights of a run that has ended."""
        self.state.apply(Operation("reclaim", (gone.replica_id.hex(),)))

    def act(self, name: str, amount: int, other: Run) -> int:
        """Performs an operation if it is allowed, and returns the amount spent or transferred."""
        if name == "hear":
            self.state.join(other.state)
            return 0
        arguments = (other.replica_id.hex(), amount) if name == "transfer" else (amount,)
        try:
            self.state.apply(Operation(name, arguments))
        except InvalidOperation:
            return 0
        return 0 if name == "increment" else amount


def count(table: ReplicaTable, *runs: Run) -> int:
    """Created minus spent, once everything has arrived."""
    everything = Run(table, b"!" * 16).state
    for run in runs:
        everything.join(run.state)
    return sum(BOUNDED_COUNTER.rights(everything.delta().store).values())


@given(steps=st.lists(st.tuples(st.integers(0, 1), st.one_of(_acts, st.binary(min_size=16, max_size=16)), _amounts)))
def test_true_reclaims_never_let_the_count_fall_below_zero(steps: list[tuple[int, str | bytes, int]]) -> None:
    """Two nodes with new replica ids after each restart reclaim what their own earlier runs held."""
    table = ReplicaTable()
    runs = [Run(table, b"a" * 16), Run(table, b"b" * 16)]
    used = {run.replica_id for run in runs} | {bytes(16), b"!" * 16}
    for at, act, amount in steps:
        if isinstance(act, str):
            runs[at].act(act, amount, runs[1 - at])
        elif act not in used:
            used.add(act)
            before, runs[at] = runs[at], Run(table, act)
            runs[at].state.join(before.state)
            held = before.rights_of(before)
            if held:
                runs[at].reclaim(before)
            assert (held, 0) == (runs[at].rights_of(runs[at]), runs[at].rights_of(before))
        assert 0 <= count(table, *runs)


@given(stock=st.integers(1, 20), steps=st.lists(st.tuples(st.booleans(), _acts, _amounts)))
def test_two_reclaims_of_one_replica_cost_what_the_losing_heir_spent_before_it_knew(
    stock: int, steps: list[tuple[bool, str, int]]
) -> None:
    table = ReplicaTable()
    gone, loser, winner = (Run(table, name * 16) for name in (b"c", b"a", b"b"))
    gone.act("increment", stock, gone)
    for run in (loser, winner):
        run.state.join(gone.state)
        run.reclaim(gone)
        assert stock == run.rights_of(run)
    has_heard, unheard = False, 0
    for is_loser, act, amount in steps:
        run, other = (loser, winner) if is_loser else (winner, loser)
        gave = run.act(act, amount, other)
        has_heard = has_heard or (is_loser and act == "hear")
        unheard += gave if is_loser and not has_heard else 0
    assert -unheard <= count(table, loser, winner)
    loser.state.join(winner.state)
    winner.state.join(loser.state)
    assert loser.state.value == winner.state.value


def rivals(ended_runs: int = 0) -> tuple[Run, Run, Run]:
    """Returns two heirs of a stock of 100 that do not know of each other, and a till. The loser has sold 10."""
    table = ReplicaTable()
    gone, loser, winner, till = (Run(table, name * 16) for name in (b"c", b"a", b"b", b"t"))
    gone.act("increment", 100, gone)
    for number in range(ended_runs):
        ended = Run(table, number.to_bytes(16))
        ended.act("increment", 1, ended)
        ended.act("decrement", 1, ended)
        gone.state.join(ended.state)
    for run in (loser, winner):
        run.state.join(gone.state)
        run.reclaim(gone)
    loser.act("decrement", 10, loser)
    return loser, winner, till


@pytest.mark.parametrize("ended_runs", [0, 100], ids=["small store", "indexed store"])
def test_winning_heir_uses_what_the_loser_has_spent_only_to_pay_its_debt(ended_runs: int) -> None:
    loser, winner, till = rivals(ended_runs)
    till.act("increment", 50, till)  # so that the count is not the limit
    winner.state.join(till.state)
    winner.state.join(loser.state)
    assert 0 == winner.act("decrement", 91, winner)
    assert 0 == winner.act("transfer", 91, till)
    assert 90 == winner.act("decrement", 90, winner)
    assert 10 == winner.act("transfer", 10, loser)
    assert {"rights": {till.replica_id.hex(): 50}, "value": 50} == winner.state.value


def test_rights_that_the_winning_heir_passed_on_before_it_knew_sell_no_more_than_the_count() -> None:
    loser, winner, till = rivals()
    winner.act("transfer", 100, till)
    till.state.join(winner.state)
    till.state.join(loser.state)
    assert 0 == till.act("decrement", 91, till)
    assert 90 == till.act("decrement", 90, till)
