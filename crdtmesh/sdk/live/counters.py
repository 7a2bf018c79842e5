"""`ctx.state` of the counters and of `Vote`."""

from collections.abc import Mapping
from typing import ClassVar, cast

from crdtmesh.crdts.core.values import INTEGER_MAX, INTEGER_MIN, PlainValue
from crdtmesh.crdts.counters.bounded_rights import SUM_MAX
from crdtmesh.crdts.errors import shorten
from crdtmesh.sdk.errors import SoldOut, invalid_operation
from crdtmesh.sdk.live.base import FixedDict
from crdtmesh.sdk.live.snapshot import Snapshot


class Count(Snapshot[int]):
    """The base of counters that read as one number: `int(ctx.state)` and `ctx.state.value`."""

    __slots__ = ()

    def __init__(self, value: int = 0) -> None:
        """Creates a counter at `value`, for tests of handlers."""
        super().__init__(value)

    @property
    def value(self) -> int:
        """The count, with this turn's updates so far."""
        return self._value

    def reset(self) -> None:
        """Resets the count to zero by undoing the updates that this node has seen. Concurrent updates survive.

        In a `GCounter` or `PNCounter`, a concurrent update also brings back its replica's whole earlier count.
        """
        self._record("reset")
        self._value = 0

    def _parse(self, value: PlainValue) -> int:
        if value is not None and type(value) is not int:
            raise ValueError(f"expected an int for a {self.type_name}, got {shorten(value)}")
        return value or 0

    def __int__(self) -> int:
        return self._value

    def __bool__(self) -> bool:
        return self._value != 0


class GCounter(Count):
    """A grow-only counter that any node can increment; `int(ctx.state)` and `ctx.state.value` read it."""

    __slots__ = ()

    type_name: ClassVar[str] = "GCounter"

    def increment(self, amount: int = 1) -> None:
        """Adds an amount of 0 or more.

        Raises:
            InvalidOperation: the amount is not an int, is negative or exceeds 63 bits; nothing was changed.
        """
        if type(amount) is not int or not 0 <= amount <= INTEGER_MAX:
            raise invalid_operation(f"increment: expected an int of 0 or more below 2**63, got {shorten(amount)}")
        if amount:
            self._record("increment", amount)
            self._value += amount


class PNCounter(Count):
    """A counter that any node can increment and decrement.

    `int(ctx.state)` and `ctx.state.value` read it. There is no lower bound: concurrent decrements may take it below
    zero.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "PNCounter"

    def increment(self, amount: int = 1) -> None:
        """Adds an amount of 0 or more.

        Raises:
            InvalidOperation: the amount is not an int, is negative, or overflows 64 bits; nothing was changed.
        """
        self._move("increment", amount, 1)

    def decrement(self, amount: int = 1) -> None:
        """Subtracts an amount of 0 or more.

        Raises:
            InvalidOperation: as `increment` does.
        """
        self._move("decrement", amount, -1)

    def _move(self, name: str, amount: int, sign: int) -> None:
        if type(amount) is not int:
            raise invalid_operation(f"{name}: expected an int, got {shorten(amount)}; floats don't add up")
        if amount < 0:
            opposite = "decrement" if sign > 0 else "increment"
            raise invalid_operation(f"{name}: expected 0 or more, got {amount}; call {opposite}")
        value = self._value + sign * amount
        if amount > INTEGER_MAX or not INTEGER_MIN <= value <= INTEGER_MAX:
            raise invalid_operation(f"{name}: {shorten(amount)} takes the count beyond 64 bits")
        if amount:
            self._record(name, amount)
            self._value = value

    def __index__(self) -> int:
        return self._value


class ExactCounter(PNCounter):
    """A counter that goes up and down. A `reset` undoes exactly the updates that it has seen."""

    __slots__ = ()

    type_name: ClassVar[str] = "ExactCounter"


class BoundedCounter(Snapshot[tuple[int, Mapping[str, int]]]):
    """A counter that never goes below zero.

    A node may subtract only amounts that it added or that were transferred to it; `rights` lists each node's share. If
    a handler subtracts more, the node fetches the rights from its peers when the turn ends. If it cannot, the caller
    gets `RightsUnreachable`, and nothing is changed.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "BoundedCounter"

    def __init__(self, value: int = 0) -> None:
        """Creates a counter at `value`, for tests of handlers."""
        super().__init__((value, {}))

    @property
    def value(self) -> int:
        """The count, with this turn's changes so far."""
        return self._value[0]

    @property
    def rights(self) -> dict[str, int]:
        """The amount that each replica may subtract, by replica id in hex, as of the start of the turn."""
        return FixedDict(self._value[1])

    def increment(self, amount: int = 1) -> None:
        """Adds an amount of 0 or more, and gives this node the right to subtract it.

        Raises:
            InvalidOperation: the amount is not an int, is negative or is too large; nothing was changed.
        """
        _check("increment", amount, "decrement")
        if amount:
            self._record("increment", amount)
            self._value = self._value[0] + amount, self._value[1]

    def decrement(self, amount: int = 1) -> None:
        """Subtracts an amount of 0 or more.

        Raises:
            InvalidOperation: as `increment` does.
            SoldOut: the amount exceeds the count; nothing was changed.
        """
        _check("decrement", amount, "increment")
        if amount > self._value[0]:
            raise _too_much("decrement", self._value[0], amount)
        if amount:
            self._record("decrement", amount)
            self._value = self._value[0] - amount, self._value[1]

    def transfer(self, receiver: str, amount: int) -> None:
        """Transfers the right to subtract an amount to another node, named by its replica id in hex as in `rights`.

        Raises:
            InvalidOperation: as `increment` does.
            SoldOut: the amount exceeds the count; nothing was changed.
        """
        _check("transfer", amount, "transfer from the other")
        if amount > self._value[0]:
            raise _too_much("transfer", self._value[0], amount)
        if amount:
            self._record("transfer", receiver, amount)

    def reclaim(self, gone: str) -> None:
        """Takes over the share of a node process that has ended, named by its replica id in hex as in `rights`.

        Call this only if you know that the process has ended. Any amount that it still spends is spent twice.
        """
        self._record("reclaim", gone)

    def _parse(self, value: PlainValue) -> tuple[int, Mapping[str, int]]:
        if value is None:
            return 0, {}
        if isinstance(value, Mapping):
            count, rights = value.get("value"), value.get("rights")
            if isinstance(count, int) and isinstance(rights, Mapping):
                return count, cast("Mapping[str, int]", rights)
        raise ValueError(f"expected a count with rights for a BoundedCounter, got {shorten(value)}")

    def __int__(self) -> int:
        return self._value[0]

    def __bool__(self) -> bool:
        return self._value[0] != 0


def _too_much(name: str, count: int, amount: int) -> SoldOut:
    return SoldOut(
        "insufficient_rights", f"{name}: expected at most the count of {count}, got {amount}", cause="sold_out"
    )


def _check(name: str, amount: int, opposite: str) -> None:
    if type(amount) is not int:
        raise invalid_operation(f"{name}: expected an int, got {shorten(amount)}")
    if not 0 <= amount <= SUM_MAX:
        raise invalid_operation(f"{name}: expected 0 or more and below 2**47, got {amount}; call {opposite}")


class Vote(Snapshot[tuple[int, int]]):
    """A yes/no vote with one ballot per node process. A handler casts the ballot of the node that runs it.

    `vote` and `withdraw` do not change the tally within the turn, because this copy does not know which ballot is its
    node's. The tally includes nodes that are no longer members; compare it with the number of members yourself.
    """

    __slots__ = ()

    type_name: ClassVar[str] = "Vote"

    def __init__(self, *, votes_for: int = 0, votes_against: int = 0) -> None:
        """Creates a vote with this tally, for tests of handlers."""
        super().__init__((votes_for, votes_against))

    @property
    def votes_for(self) -> int:
        """The number of yes ballots."""
        return self._value[0]

    @property
    def votes_against(self) -> int:
        """The number of no ballots."""
        return self._value[1]

    @property
    def value(self) -> dict[str, PlainValue]:
        """The tally, as a dict with the keys "against" and "for"."""
        return {"against": self._value[1], "for": self._value[0]}

    def vote(self, ballot: bool) -> None:
        """Casts this node's ballot, replacing its previous ballot.

        Raises:
            InvalidOperation: the ballot is not a bool; nothing was changed.
        """
        if type(ballot) is not bool:
            raise invalid_operation(f"vote: expected True or False, got {shorten(ballot)}; withdraw takes a vote back")
        self._record("vote", ballot)

    def withdraw(self) -> None:
        """Takes this node's ballot back."""
        self._record("withdraw")

    def reset(self) -> None:
        """Takes back all ballots that this node has seen."""
        self._record("reset")
        self._value = (0, 0)

    def _parse(self, value: PlainValue) -> tuple[int, int]:
        if value is None:
            return 0, 0
        if isinstance(value, Mapping):
            yes, no = value.get("for"), value.get("against")
            if isinstance(yes, int) and isinstance(no, int):
                return yes, no
        raise ValueError(f"expected a tally for a Vote, got {shorten(value)}")
