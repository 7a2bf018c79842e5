"""The laws of a data type, each as a function that asserts it for given states of a test `World`.

Source: Almeida, Shoker, Baquero 2018; decomposition and difference: Enes et al., ICDE 2019.
"""

from typing import Any

from crdtmesh.crdts.core import deltas
from crdtmesh.crdts.core.base import WHOLE, Delta
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.divisible import Divisible
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.mutation import LocalMutation
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.testing.worlds import REPLICA_IDS, World


def is_below(world: World, a: Delta[Any], b: Delta[Any]) -> bool:
    """Whether b already holds all of a."""
    return deltas.join(world.data_type, a, b) == b


def mutate(world: World, state: Delta[Any], operation: Operation) -> tuple[Delta[Any] | None, LocalMutation]:
    """Run an operation as the first replica, on a state that holds all of its own dots.

    Returns:
        The delta (None if the operation has no effect or is refused), and the mutation that allocated the dots.
    """
    replica = world.table.intern(REPLICA_IDS[0])
    last_n = world.everything().context.greatest(replica)
    mutation = LocalMutation(world.table, replica, last_n=last_n, clock=HybridClock(REPLICA_IDS[0]), now_ms=1)
    try:
        return world.data_type.mutate(state.store, operation, mutation), mutation
    except InvalidOperation:
        return None, mutation


def join_is_least_upper_bound(world: World, a: Delta[Any], b: Delta[Any], c: Delta[Any]) -> None:
    """Join is idempotent, commutative and associative, has bottom, and holds no live dot outside its context."""

    def join(x: Delta[Any], y: Delta[Any]) -> Delta[Any]:
        return deltas.join(world.data_type, x, y)

    assert a == join(a, a)
    assert join(a, b) == join(b, a)
    assert join(a, join(b, c)) == join(join(a, b), c)
    assert a == join(a, world.bottom()) == join(world.bottom(), a)
    assert set(world.data_type.dots(join(a, b).store)) <= set(join(a, b).context)


def absorb_is_join(world: World, a: Delta[Any], b: Delta[Any]) -> None:
    """Absorbing b in place gives the same store as join, and names exactly the parts that changed."""
    expected = deltas.join(world.data_type, a, b)
    store, touched = world.data_type.absorb(world.data_type.copy(a.store), a.context, b)
    assert expected.store == store
    if touched is WHOLE or not touched:
        assert bool(touched) == (a.store != store)
    elif isinstance(kind := world.data_type, Divisible):
        changed = set(kind.dots(a.store)) ^ set(kind.dots(store))
        assert changed <= {dot for each in (a.store, store) for dot in kind.dots(kind.copy_parts(each, touched))}
        assert all(kind.copy_parts(a.store, [name]) != kind.copy_parts(store, [name]) for name in touched)
        assert len(set(touched)) == len(touched)
    else:
        before, after = a.store.keys, store.keys
        assert {key for key in {*before, *after} if before.get(key) != after.get(key)} == set(touched)
        assert len(set(touched)) == len(touched)


def mutation_inflates(world: World, operation: Operation) -> None:
    """An operation produces a minimal delta with fresh, consecutive dots, and uses no dot if it has no effect."""
    state = world.replicas[0].delta()
    before = world.encode(state)
    delta, mutation = mutate(world, state, operation)
    first_n = world.everything().context.greatest(mutation.replica) + 1
    assert before == world.encode(state)
    if delta is None:
        assert first_n - 1 == mutation.last_n
        return
    after = deltas.join(world.data_type, state, delta)
    fresh = delta.context.difference(state.context)
    assert is_below(world, state, after)
    assert list(fresh.intervals_of(mutation.replica)) == [(first_n, mutation.last_n)]
    assert mutation.last_n - first_n + 1 == len(fresh)
    assert set(world.data_type.dots(delta.store)) <= set(fresh)
    assert delta == deltas.difference(world.data_type, after, state)


def decomposition_is_irredundant(world: World, state: Delta[Any]) -> None:
    """The join of a state's parts is the state, and no part can be left out."""
    parts = list(deltas.decompose(world.data_type, state))
    assert state == world.join(parts)
    for i in range(len(parts)):
        assert state != world.join(parts[:i] + parts[i + 1 :])
        assert len(parts[i].context) == 1


def difference_is_least(world: World, a: Delta[Any], b: Delta[Any], other: Delta[Any]) -> None:
    """Joining the difference into b gives the join of a and b, and no smaller delta does."""
    both = deltas.join(world.data_type, a, b)
    least = deltas.difference(world.data_type, a, b)
    assert both == deltas.join(world.data_type, least, b)
    assert (least == world.bottom()) == is_below(world, a, b)
    assert is_below(world, least, a)
    # A state is the join of its parts, so the difference is minimal if b has none of its parts.
    assert not any(is_below(world, part, b) for part in deltas.decompose(world.data_type, least))
    if is_below(world, a, deltas.join(world.data_type, other, b)):
        assert is_below(world, least, other)


def bytes_are_canonical(world: World, state: Delta[Any], order: list[bytes]) -> None:
    """A state's encoding does not depend on the order in which replicas were interned, and it round-trips."""
    elsewhere = ReplicaTable()
    for replica_id in (bytes(16), *order):
        elsewhere.intern(replica_id)
    there = deltas.decode_delta(world.data_type, world.encode(state), elsewhere)
    assert world.encode(state) == deltas.encode_delta(world.data_type, there)
    assert world.data_type.value(state.store) == world.data_type.value(there.store)
    assert state == deltas.decode_delta(world.data_type, deltas.encode_delta(world.data_type, there), world.table)
    alone = deltas.encode_store(world.data_type, state.store, world.table)
    assert alone == deltas.encode_store(world.data_type, there.store, elsewhere)
