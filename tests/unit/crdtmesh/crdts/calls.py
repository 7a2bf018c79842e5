"""Test replicas whose operations are written as method calls, which keeps the cases short."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from crdtmesh.crdts import Delta, Operation, ReplicaTable, State, registry
from crdtmesh.crdts.core.values import PlainValue

Act = Callable[..., Delta[Any]]


class Replica:
    """A CRDT state whose operations are method calls that return their delta. `now_ms` is its wall clock."""

    def __init__(self, name: str, table: ReplicaTable, letter: str) -> None:
        self.state: State[Any] = State(registry.get(name), table, replica_id=letter.encode() * 16)
        self.now_ms = 1

    def __getattr__(self, operation: str) -> Act:
        def act(*arguments: PlainValue) -> Delta[Any]:
            delta = self.state.apply(Operation(operation, arguments), now_ms=self.now_ms)
            assert delta is not None
            return delta

        return act

    def is_without_effect(self, operation: str, *arguments: PlainValue) -> bool:
        """Applies an operation, and returns True if it produced no delta."""
        return self.state.apply(Operation(operation, arguments), now_ms=self.now_ms) is None

    def takes(self, *others: Replica | Delta[Any]) -> Replica:
        """Joins other replicas or deltas into this replica."""
        for other in others:
            self.state.join(other.state if isinstance(other, Replica) else other)
        return self

    @property
    def value(self) -> Any:
        """The replica's current value."""
        return self.state.value


def replicas(name: str, count: int = 2) -> list[Replica]:
    """Replicas of a new state of a type."""
    table = ReplicaTable()
    return [Replica(name, table, letter) for letter in "abcdef"[:count]]


def same_start(name: str, *acts: tuple[str, tuple[PlainValue, ...]], count: int = 2) -> list[Replica]:
    """Returns replicas that have all observed these operations of the first replica."""
    made = replicas(name, count)
    for operation, arguments in acts:
        getattr(made[0], operation)(*arguments)
    for other in made[1:]:
        other.takes(made[0])
    return made


def meet(*those: Replica) -> Any:
    """Merges the replicas with each other, checks that they converge, and returns their value."""
    for _ in those:
        for one in those:
            one.takes(*those)
    assert 1 == len({one.state.encode() for one in those})
    return those[0].value
