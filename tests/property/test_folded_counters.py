"""A model of three machines that restart and fold their counters, with the real data types.

Each machine sees the others' states late. A run may fold once all machines have its predecessors' updates, which is
what `replication.ended_runs.succession` establishes.
"""

import contextlib
import random
import tracemalloc

import pytest

from crdtmesh.crdts import BOUNDED_COUNTER, G_COUNTER, PN_COUNTER, Operation, ReplicaTable, State
from crdtmesh.crdts.core.base import Predecessors
from crdtmesh.crdts.counters import counter_bounded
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
        self.state._mutation.predecessors = Predecessors(frozenset(), frozenset())

    def confirm(self, machines: list["Machine"]) -> None:
        for machine in machines:
            machine.state.join(self.state.delta())
        ended = frozenset(self.runs[:-1])
        self.state._mutation.predecessors = Predecessors(ended, frozenset(map(self.state.table.intern, ended)))

    def apply(self, name: str, *arguments) -> None:
        self.state.apply(Operation(name, arguments))

    def reclaim(self) -> None:
        for run in self.runs[:-1]:
            if BOUNDED_COUNTER.held(self.store, run):
                self.apply("reclaim", run.hex())


def machines_of(data_type, rng: random.Random) -> list[Machine]:
    table = ReplicaTable()
    return [Machine(data_type, table, rng) for _ in range(3)]


@pytest.mark.parametrize("seed", range(18))
def test_bounded_counter_never_oversells_and_ends_with_one_row_for_each_machine(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    if seed >= 12:
        monkeypatch.setattr(counter_bounded, "_REUSED_RECEIVERS_MIN", 1)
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
                    one.confirm(machines)
                case _:
                    one.state.join(other.state)
        held = BOUNDED_COUNTER.held(one.store, one.runs[-1])
        assert BOUNDED_COUNTER.rights(dict(one.store)).get(one.runs[-1], 0) == held
        assert BOUNDED_COUNTER.rights(dict(one.store)) == BOUNDED_COUNTER.rights(one.store)
        assert BOUNDED_COUNTER.value(dict(one.store)) == one.state.value
        assert held <= owned[one]
    for machine in machines * 4:
        machine.reclaim()
        machine.apply("increment", 1)
        owned[machine] += 1
        machine.confirm(machines)
    assert {each.runs[-1].hex(): held for each, held in owned.items()} == machines[0].state.value["rights"]
    assert 3 == len(machines[0].store)
    # Each peer's anchor and current run, and two pairs for the row's own anchor.
    assert 6 >= max(len(transfers) for *_, transfers in machines[0].store.values())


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
