"""A model of three machines that restart and fold their counters, with the real data types.

Each machine sees the others' states late. A run may fold once all machines have its predecessors' updates, which is
what `replication.ended_runs.succession` establishes.
"""

import contextlib
import random
import tracemalloc
from itertools import pairwise

import pytest

from crdtmesh.crdts import BOUNDED_COUNTER, G_COUNTER, PN_COUNTER, Operation, ReplicaTable, State
from crdtmesh.crdts.core.base import Predecessors
from crdtmesh.crdts.counters import bounded_folding, counter_bounded
from crdtmesh.crdts.counters.bounded_folding import fold_rows
from crdtmesh.crdts.counters.bounded_rights import RECEIVERS_MAX, Claims, Sums, balances, claim_on
from crdtmesh.crdts.errors import InsufficientRights


class Machine:
    def __init__(self, data_type, table: ReplicaTable, rng: random.Random) -> None:
        self.rng = rng
        self.runs = [rng.randbytes(16)]
        self.state = State(data_type, table, replica_id=self.runs[0])

    @property
    def store(self):
        return self.state.delta().store

    def restart(self) -> None:
        before = self.state
        self.runs.append(self.rng.randbytes(16))
        self.state = State(before.data_type, before.table, replica_id=self.runs[-1])
        self.state.join(before)
        self.state._mutation.predecessors = Predecessors(frozenset(), frozenset(), frozenset(), lambda: None)

    def confirm(self, machines: list[Machine], lag: int = 1) -> None:
        for machine in machines:
            machine.state.join(self.state.delta())
        ended = frozenset(self.runs[:-lag])
        replicas = frozenset(map(self.state.table.intern, ended))
        self.state._mutation.predecessors = Predecessors(ended, replicas, frozenset(self.runs[-lag:-1]), lambda: None)

    def apply(self, name: str, *arguments) -> None:
        self.state.apply(Operation(name, arguments))

    def reclaim(self) -> None:
        """Reclaims the runs that have rights, and the newest reusable account, as a starting node does."""
        *earlier, own = self.runs
        rights = BOUNDED_COUNTER.rights(self.store)
        accounts = BOUNDED_COUNTER.reusable_accounts(self.store, own)
        reusable = [run for run in earlier if run in accounts]
        for run in earlier:
            if rights.get(run):
                self.apply("reclaim", run.hex())
        if reusable and reusable[-1] in BOUNDED_COUNTER.reusable_accounts(self.store, own):
            self.apply("reclaim", reusable[-1].hex())


def machines_of(data_type, rng: random.Random) -> list[Machine]:
    table = ReplicaTable()
    return [Machine(data_type, table, rng) for _ in range(3)]


@pytest.mark.parametrize("seed", range(24))
def test_bounded_counter_never_oversells_and_ends_with_one_row_for_each_machine(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    if seed >= 12:
        monkeypatch.setattr(counter_bounded, "_REUSED_RECEIVERS_MIN", 1)
    if seed >= 18:
        monkeypatch.setattr(bounded_folding, "_FOLDED_TRANSFERS_MAX", 8)
    rng = random.Random(seed)
    machines = machines_of(BOUNDED_COUNTER, rng)
    owned = dict.fromkeys(machines, 0)
    for _ in range(250):
        one, other = rng.sample(machines, 2)
        amount = rng.randint(1, 3)
        with contextlib.suppress(InsufficientRights):
            match rng.randrange(8):
                case 0:
                    one.apply("increment", amount)
                    owned[one] += amount
                case 1:
                    one.apply("decrement", amount)
                    owned[one] -= amount
                case 2 | 3:
                    one.apply("transfer", rng.choice(other.runs[-3:]).hex(), amount)
                    owned[one] -= amount
                    owned[other] += amount
                case 4:
                    one.restart()
                    one.reclaim()
                case 5 if seed % 4:  # without folding, the store grows large enough for an index
                    one.confirm(machines, lag=1 + seed % 3)
                case _:
                    one.state.join(other.state)
        held = BOUNDED_COUNTER.held(one.store, one.runs[-1])
        assert BOUNDED_COUNTER.rights(dict(one.store)).get(one.runs[-1], 0) == held
        assert BOUNDED_COUNTER.rights(dict(one.store)) == BOUNDED_COUNTER.rights(one.store)
        assert BOUNDED_COUNTER.value(dict(one.store)) == one.state.value
        assert held <= owned[one]
    monkeypatch.undo()
    for machine in machines * 4:
        machine.reclaim()
        machine.apply("increment", 1)
        owned[machine] += 1
        machine.confirm(machines)
    assert {each.runs[-1].hex(): held for each, held in owned.items()} == machines[0].state.value["rights"]
    assert 3 == len(machines[0].store)
    # Each peer's anchor and current run, and two pairs for the row's own anchor.
    assert 6 >= max(len(transfers) for *_, transfers in machines[0].store.values())


@pytest.mark.parametrize("idle_share", [0.0, 0.4])
def test_bounded_counter_whose_rights_are_traded_stops_growing_beyond_the_lag(idle_share: float) -> None:
    lag = 4
    rng = random.Random(1)
    machines = machines_of(BOUNDED_COUNTER, rng)
    owned = dict.fromkeys(machines, 0)
    for _ in range(120):
        one, other = rng.sample(machines, 2)
        one.restart()
        one.confirm(machines, lag)
        if rng.random() >= idle_share:
            one.reclaim()
            one.apply("increment", 2)
            one.apply("transfer", other.runs[-1].hex(), 1)
            owned[one] += 1
            owned[other] += 1
            one.confirm(machines, lag)
    for machine in machines:
        machine.reclaim()
        machine.confirm(machines, lag)
    assert {each.runs[-1].hex(): held for each, held in owned.items()} == machines[0].state.value["rights"]
    rows = machines[0].store.values()
    assert 2 * lag * len(machines) >= len(rows)
    ranks = [rank for rank, _ in Claims(rows).winners.values()]
    assert len(machines) == ranks.count(bounded_folding._ANCHOR_RANK)
    assert 150 > sum(len(transfers) for *_, transfers in rows)


def test_bounded_counter_that_aged_without_folding_shrinks_and_stays_small(monkeypatch: pytest.MonkeyPatch) -> None:
    lag, upgrade_day = 4, 30
    monkeypatch.setattr(counter_bounded, "_REUSED_RECEIVERS_MIN", 2 * lag)
    first, second, third = machines = machines_of(BOUNDED_COUNTER, random.Random(1))
    rows, transfers = [], []
    for day in range(4 * upgrade_day):
        first.apply("transfer", second.runs[-1].hex(), BOUNDED_COUNTER.held(first.store, first.runs[-1]))
        for machine in machines:
            machine.restart()
        for machine, peer in pairwise([first, second, third, first]):
            machine.reclaim()
            machine.confirm(machines, lag if day >= upgrade_day else len(machine.runs))
            machine.apply("increment", 10)
            machine.apply("transfer", peer.runs[-1].hex(), 3)
            peer.state.join(machine.state.delta())
        rows.append(len(first.store))
        transfers.append(sum(len(given) for *_, given in first.store.values()))
    assert 3 * upgrade_day == rows[upgrade_day - 1]
    assert 3 * 2 * lag >= max(rows[upgrade_day + 2 * lag :])
    assert max(transfers[2 * upgrade_day : 3 * upgrade_day]) >= max(transfers[3 * upgrade_day :])
    assert 30 * 4 * upgrade_day == first.state.value["value"]


@pytest.mark.parametrize("data_type", [G_COUNTER, PN_COUNTER], ids=lambda each: each.name)
def test_counter_with_many_totals_stays_exact_and_folds_them_in_one_update(data_type) -> None:
    rng = random.Random(1)
    machines = machines_of(data_type, rng)
    for count in range(1, 201):
        one = rng.choice(machines)
        if rng.random() < 0.3:
            one.restart()
        before = one.store
        delta = one.state.apply(Operation("increment"))
        for machine in machines:
            machine.state.join(delta)
            assert count == machine.state.value
        assert count - 1 == data_type.value(before)
    for machine in machines * 2:
        machine.apply("increment", 1)
        machine.confirm(machines)
    assert 206 == machines[0].state.value
    assert 3 == len(machines[0].store)


@pytest.mark.parametrize("data_type", [G_COUNTER, PN_COUNTER], ids=lambda each: each.name)
def test_total_near_the_limit_is_not_folded(data_type) -> None:
    machine = machines_of(data_type, random.Random(1))[0]
    machine.apply("increment", 2**63 - 1)
    machine.restart()
    machine.confirm([])
    machine.apply("increment", 1)
    assert 2 == len(machine.store)


def bytes_allocated_by_a_read(runs: int) -> int:
    machine = machines_of(BOUNDED_COUNTER, random.Random(1))[0]
    for _ in range(runs):
        machine.restart()
        machine.apply("increment", 1)
        machine.apply("decrement", 1)
    machine.apply("increment", 5)
    store = machine.store
    assert {"rights": {machine.runs[-1].hex(): 5}, "value": 5} == BOUNDED_COUNTER.value(store)
    tracemalloc.start()
    try:
        BOUNDED_COUNTER.value(store)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def test_reading_a_bounded_counter_costs_no_more_with_many_unfolded_runs() -> None:
    assert bytes_allocated_by_a_read(200) < 2 * bytes_allocated_by_a_read(20)


def test_giver_stops_gaining_receivers_while_a_crashing_peer_cannot_fold() -> None:
    machines = machines_of(BOUNDED_COUNTER, random.Random(1))
    giver, peer, _ = machines
    giver.apply("increment", 80)
    for count in range(1, 81):
        peer.restart()
        peer.reclaim()
        giver.state.join(peer.state)
        giver.apply("transfer", peer.runs[-1].hex(), 1)
        peer.state.join(giver.state)
        assert count == BOUNDED_COUNTER.held(peer.store, peer.runs[-1])
    assert 64 == max(len(transfers) for *_, transfers in giver.store.values())
    for machine in (peer, giver) * 2:
        machine.confirm(machines)
        machine.apply("increment", 1)
        machine.confirm(machines)
    assert {giver.runs[-1].hex(): 2, peer.runs[-1].hex(): 82} == giver.state.value["rights"]
    assert 2 == len(giver.store)


def ended_rows(runs: list[bytes]) -> list[Sums]:
    """Returns the rows of runs that each spent 1 and reclaimed the run before."""
    return [(run, 0, 1, ((claim_on(before), 1),) if before else ()) for before, run in pairwise([b"", *runs])]


def rights_of(rows: list[Sums]) -> dict[bytes, int]:
    return {run: held for run, held in balances(rows, Claims(rows)).items() if held}


@pytest.mark.parametrize("is_mutual", [False, True], ids=["one giver", "both restart and give"])
def test_512_runs_that_received_rights_are_folded_in_batches(is_mutual: bool) -> None:
    rng = random.Random(1)
    tills, givers = ([rng.randbytes(16) for _ in range(count)] for count in (513, 513 if is_mutual else 1))
    if is_mutual:
        pairs = zip(ended_rows(tills) + ended_rows(givers), givers + tills, strict=True)
        rows = [(run, 2, spent, (*claims, (peer, 2))) for (run, _, spent, claims), peer in pairs]
    else:
        rows = [*ended_rows(tills), (givers[0], 2_000, 0, tuple((run, 2) for run in tills))]
    rights = rights_of(rows)
    for *earlier, run in (tills, givers) * 5:
        [own] = [row for row in rows if row[0] == run]
        rows.remove(own)
        own, folded = fold_rows(own, rows, frozenset(earlier))
        rows = [own, *[row for row in rows if row[0] not in folded]]
        assert rights == rights_of(rows)
        assert len(own[3]) < RECEIVERS_MAX
    assert 2 == len(rows)
    assert 4 >= max(len(transfers) for *_, transfers in rows)


def test_receivers_are_folded_with_an_old_anchor_although_another_anchor_is_recent() -> None:
    own, old, recent, receiver, giver, first, second = (bytes([number]) * 16 for number in range(1, 8))

    def anchored(run: bytes, anchor: bytes) -> Sums:
        return run, 1, 1, tuple(sorted([(anchor, 1), (claim_on(anchor), bounded_folding._ANCHOR_RANK)]))

    rows = [anchored(old, first), anchored(recent, second), (receiver, 0, 2, ()), (giver, 2, 0, ((receiver, 2),))]
    _, folded = fold_rows((own, 1, 0, ()), rows, frozenset([old, receiver]), frozenset([recent]))
    assert {old, receiver} == folded


def stores_after_a_snapshot(before: int, on_original: int, on_snapshot: int) -> tuple[dict, dict]:
    """Returns the stores of a running machine and of its restarted snapshot, after these increments."""
    original, resumed, _ = machines_of(G_COUNTER, random.Random(1))
    original.apply("increment", before)
    resumed.state.join(original.state)
    resumed.runs = original.runs.copy()
    original.apply("increment", on_original)
    resumed.restart()
    resumed.confirm([])
    resumed.apply("increment", on_snapshot)
    return original.store, resumed.store


def test_stores_do_not_determine_the_count_if_a_folded_run_continues() -> None:
    # No join could return both 10 and 9. This is the reason for refusing such a disk.
    assert stores_after_a_snapshot(5, 3, 2) == stores_after_a_snapshot(6, 2, 1)
