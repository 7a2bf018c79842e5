"""The two checks of the kit, to be called from a test function."""

from collections.abc import Callable
from typing import Any

from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import DataType
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.testing import laws
from crdtmesh.testing.histories import History, Recorder
from crdtmesh.testing.strategies import states_of, steps, worlds
from crdtmesh.testing.worlds import REPLICA_IDS

EXAMPLES = 100
"""Default number of examples: about a second for a small type."""


def check_laws(
    data_type: DataType[Any],
    operations: st.SearchStrategy[Operation],
    *,
    examples: int = EXAMPLES,
    shrink: bool = True,
) -> None:
    """Assert every law in `crdtmesh.testing.laws` for reachable states, including states with gaps in their context.

    Args:
        data_type: the type.
        operations: draws the operations of replicas; see `operation`.
        examples: how many worlds to draw.
        shrink: whether to minimize a failing example, which takes longer than finding it.

    Raises:
        AssertionError: a law does not hold; hypothesis reports the smallest example that it found.
    """

    @search_settings(examples, shrink=shrink)
    @given(data=st.data(), order=st.permutations(REPLICA_IDS))
    def check(data: st.DataObject, order: list[bytes]) -> None:
        world = data.draw(worlds(data_type, operations))
        a, b, c = (data.draw(states_of(world)) for _ in range(3))
        laws.join_is_least_upper_bound(world, a, b, c)
        laws.absorb_is_join(world, a, b)
        laws.mutation_inflates(world, data.draw(operations))
        laws.decomposition_is_irredundant(world, a)
        laws.difference_is_least(world, a, b, c)
        laws.bytes_are_canonical(world, a, order)

    check()


def check_convergence(
    data_type: DataType[Any],
    operations: st.SearchStrategy[Operation],
    *,
    specification: Callable[[History], PlainValue] | None = None,
    examples: int = EXAMPLES,
    shrink: bool = True,
) -> None:
    """Assert that three replicas agree after random histories with partitions, duplicates and reordering.

    Args:
        data_type: the type.
        operations: draws the operations of replicas; see `operation`.
        specification: returns the expected value for a history. Replicas are compared with it along the way.
        examples: how many histories to draw.
        shrink: as for `check_laws`.

    Raises:
        AssertionError: the replicas disagree, or a value differs from the specification.
    """

    @search_settings(examples, shrink=shrink)
    @given(data=st.data())
    def check(data: st.DataObject) -> None:
        converge(data, data_type, operations, specification)

    check()


def converge(
    data: st.DataObject,
    data_type: DataType[Any],
    operations: st.SearchStrategy[Operation],
    specification: Callable[[History], PlainValue] | None,
) -> None:
    """One history of `check_convergence`, drawn from `data`."""
    recorder = Recorder(data_type)
    drawn = data.draw(st.lists(steps(operations), max_size=20))
    begin, end = sorted((data.draw(st.integers(0, 20)), data.draw(st.integers(0, 20))))
    isolated = data.draw(st.integers(0, 2))
    for number, step in enumerate(drawn):
        recorder.take(step, isolated=isolated if begin <= number < end else None)
        if specification is not None and recorder.is_closed(step.at):
            value = recorder.world.replicas[step.at].value
            assert _same(specification(frozenset(recorder.applied[step.at])), value)
    replicas = recorder.world.replicas
    for at in range(len(replicas)):
        arrivals = data.draw(st.permutations(range(len(recorder.events))))
        for index in (*arrivals, *arrivals[:3]):
            recorder.deliver(at, index)
    assert replicas[0] == replicas[1] == replicas[2]
    assert len({replica.encode() for replica in replicas}) == 1
    if specification is not None:
        expected = specification(frozenset(event for event, _ in recorder.events))
        assert all(_same(expected, replica.value) for replica in replicas)


def _same(a: PlainValue, b: PlainValue) -> bool:
    """Compares values as the mesh does, for which `True`, `1` and `1.0` differ."""
    return values.encode(a) == values.encode(b)


def search_settings(examples: int, *, shrink: bool) -> settings:
    """Returns the Hypothesis settings of a check."""
    return settings(
        max_examples=examples,
        deadline=None,
        database=None,
        report_multiple_bugs=False,  # raises an AssertionError instead of an exception group
        phases=(Phase.generate, Phase.shrink) if shrink else (Phase.generate,),
        suppress_health_check=list(HealthCheck),
    )
