"""Record of black-box clients: what each asked, what it was told and when, and what every node showed in the end."""

import enum
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from simulations.clients.history import Outcome


class Kind(enum.StrEnum):
    """What a client asks for."""

    ADD = "add"  # one more element for an actor's list; the answer is its place there, from 1
    LATER = "later"  # the same, kept for later; the answer says that it is kept
    RING = "ring"  # one more element for the set of an actor with a replicated state, kept for later
    SHOW = "show"  # an actor's list
    PUT = "put"  # one more element for a set, in a session
    GET = "get"  # a set, in a session
    TOUCH = "touch"  # a longer life for a set; the answer is what the set holds
    SWAP = "swap"  # an agreed value, if the expected one stands there; the answer: whether, and what stands there now
    LOOK = "look"  # an agreed value, as a majority has it
    HOLD = "hold"  # a lock; the answer is its token


@dataclass(slots=True, kw_only=True)
class Request:
    """One call of a client.

    Attributes:
        number: position in the record.
        kind: what was asked for.
        node: which node was asked.
        target: name of the actor, or key of the set.
        element: what the call adds or writes; no other call does the same.
        expected: what is to stand there; empty for nothing.
        session: number of the client's session.
        operation_id: under which it was sent, and sent again while its outcome was unknown; empty for none.
        began_ns, ended_ns: when it was asked, and when the client knew the outcome.
        outcome: what the client knows.
        reason: the error's code and words.
        answer: what came back; None also for a repeat under an operation id, whose first answer is not kept.
        is_by_newcomer: the node that answered was on no voter list yet, or on its own alone.
        has_token: nobody knows whether it counts, and later reads of its session wait for it.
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

    def is_before(self, other: "Request") -> bool:
        """Whether its answer was there when the other one began."""
        return self.outcome is not Outcome.OPEN and self.ended_ns < other.began_ns


@dataclass(slots=True, kw_only=True)
class Record:
    """Everything that black-box clients know of one run.

    Attributes:
        nodes: size of the mesh.
        requests: in order of their start.
        finals: by target and node, the elements that the node showed after the heal.
        losses: (node, time) of each loss of a disk.
        still_lost: (node, time) of each disk that was lost before, and not made up for, when another one was.
        guests: nodes that came while the voter list changed. They are lost one at a time, and others have what they had
            before the next one is.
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
        """The requests of some kinds."""
        return (request for request in self.requests if request.kind in kinds)

    def held(self, target: str) -> Mapping[str, tuple[str, ...]]:
        """What each node showed of a target after the heal."""
        return self.finals.get(target, {})

    def is_owed(self, request: Request) -> bool:
        """Whether a disk is left that had to have what was acknowledged.

        An actor's answer says that a majority of the disks has it, a set's answer that the disk of its node has. A call
        for later is made by any node, whose disk has what came of it.
        """
        lost = {node for node, lost_ns in self.losses if request.began_ns <= lost_ns}
        if request.kind in {Kind.ADD, Kind.SHOW, Kind.SWAP, Kind.LOOK, Kind.HOLD}:
            lost |= {node for node, lost_ns in self.still_lost if request.began_ns <= lost_ns}
            return len(lost - self.guests) < self.nodes // 2 + 1
        return not lost if request.kind is Kind.RING else request.node not in lost
