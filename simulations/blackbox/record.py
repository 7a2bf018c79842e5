"""Record of black-box clients: their requests and replies with times, and every node's final values."""

import enum
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from simulations.clients.history import Outcome


class Kind(enum.StrEnum):
    """What a client asks for."""

    ADD = "add"  # append to an actor's list; returns the position, from 1
    LATER = "later"  # a delayed ADD; the reply means that the call is stored
    RING = "ring"  # a delayed call that adds to an actor's replicated set
    SHOW = "show"  # read an actor's list
    PUT = "put"  # add to a set, in a session
    GET = "get"  # read a set, in a session
    TOUCH = "touch"  # extend a set's TTL; returns its elements
    SWAP = "swap"  # compare-and-set of a register; returns whether it applied, and the current value
    LOOK = "look"  # read a register at a majority
    HOLD = "hold"  # acquire a lock; returns its fencing token


@dataclass(slots=True, kw_only=True)
class Request:
    """One call of a client.

    Attributes:
        number: position in the record.
        kind: the kind of request.
        node: the node that was called.
        target: name of the actor, or key of the set.
        element: the value that the call adds or writes, which is unique to this call.
        expected: the expected value of a compare-and-set; empty for none.
        session: number of the client's session.
        operation_id: the id with which the call is retried while its outcome is unknown; empty for none.
        began_ns, ended_ns: when the call began, and when the client learned its outcome.
        outcome: the outcome as the client knows it.
        reason: the error's code and message.
        answer: the result. It is None for a deduplicated retry, because the first result is not stored.
        is_by_newcomer: the node that answered was not yet on any voter list other than its own.
        has_token: the outcome is unknown, but later reads of the session wait for the update.
    """

    number: int
    kind: Kind
    node: str
    target: str
    element: str = ""
    expected: str = ""
    session: int = 0
    operation_id: str = ""
    began_ns: int
    ended_ns: int = 0
    outcome: Outcome = Outcome.OPEN
    reason: str = ""
    answer: Any = None
    is_by_newcomer: bool = False
    has_token: bool = False

    def __str__(self) -> str:
        return f"{self.kind} {self.element or self.number} to {self.target} at {self.node}"

    def is_before(self, other: Request) -> bool:
        """Whether this request completed before `other` began."""
        return self.outcome is not Outcome.OPEN and self.ended_ns < other.began_ns


@dataclass(slots=True, kw_only=True)
class Record:
    """Everything that black-box clients know of one run.

    Attributes:
        nodes: size of the mesh.
        requests: all requests, in order of their start.
        finals: by target and node, the elements that the node showed after the heal.
        losses: (node, time) of each loss of a disk.
        still_lost: (node, time) of each lost disk whose node had not caught up when another disk was lost.
        guests: nodes that were added to change the voter list. They are lost one at a time, and each one's data reaches
            other nodes before the next is lost.
        clocks_erred: a wall clock was wrong for a while.
    """

    nodes: int
    requests: list[Request] = field(default_factory=list)
    finals: dict[str, dict[str, tuple[str, ...]]] = field(default_factory=dict)
    losses: list[tuple[str, int]] = field(default_factory=list)
    still_lost: list[tuple[str, int]] = field(default_factory=list)
    guests: frozenset[str] = frozenset()
    clocks_erred: bool = False

    def of(self, *kinds: Kind) -> Iterator[Request]:
        """Returns the requests of the given kinds."""
        return (request for request in self.requests if request.kind in kinds)

    def held(self, target: str) -> Mapping[str, tuple[str, ...]]:
        """Returns the elements of a target that each node showed after the faults ended."""
        return self.finals.get(target, {})

    def is_owed(self, request: Request) -> bool:
        """Whether a disk survives that must hold this request's acknowledged effect.

        An actor's reply means that a majority of disks has it; a set's reply means that its node's disk has it. A
        delayed call may run on any node, so any disk loss may lose its effect.
        """
        lost = {node for node, lost_ns in self.losses if request.began_ns <= lost_ns}
        if request.kind in {Kind.ADD, Kind.SHOW, Kind.SWAP, Kind.LOOK, Kind.HOLD}:
            lost |= {node for node, lost_ns in self.still_lost if request.began_ns <= lost_ns}
            return len(lost - self.guests) < self.nodes // 2 + 1
        return not lost if request.kind is Kind.RING else request.node not in lost
