"""History of workflows and topics: flows (client calls), the handlers that ran, and the messages received.

The checkers of workflows look at nothing else.
"""

import enum
from collections.abc import Iterator
from dataclasses import dataclass, field

from crdtmesh.runtime.address import ActorAddress
from simulations.clients.history import Outcome


class Way(enum.StrEnum):
    """How a workflow continues after its first actor."""

    NONE = "none"  # the first actor's result is the reply
    PIPE = "pipe"  # the next actor gets the first actor's result
    FORWARD = "forward"  # the next actor gets the original argument
    RING = "ring"  # the next actor keeps forwarding to itself


class Part(enum.StrEnum):
    """The role of a call in a workflow, which is also the name of its action."""

    BEGIN = "begin"
    EFFECT = "effect"
    HEAR = "hear"  # a topic's message, delivered to an action that the subscriber names
    RECEIVE = "receive"  # a topic's message, delivered to the default action
    FINISH = "finish"
    AGAIN = "again"
    JOIN = "join"  # the first call of an instance, which listens from then on


@dataclass(slots=True, kw_only=True)
class Flow:
    """A client's call that starts a workflow, with the effects that its first handler must request.

    Attributes:
        number: the flow's position in the history, which is also the call's argument.
        node: the node that was called.
        actor: the actor that the client calls.
        action: the action that the client calls.
        effects: the number of side effects that the handler requests.
        broadcasts: whether the handler broadcasts the number.
        way: how the workflow continues, which determines the reply.
        fails: the handler raises an error after it has requested all effects.
        is_stored: the handler writes the number into its state.
        invoked_ns, completed_ns: when the call began, and when the client learned its outcome.
        outcome: the outcome as the client knows it.
        reason: the node's error message.
        answer: the result that the client received.
    """

    number: int
    node: str
    actor: ActorAddress
    action: Part = Part.BEGIN
    effects: int = 0
    broadcasts: bool = False
    way: Way = Way.NONE
    fails: bool = False
    is_stored: bool = True
    invoked_ns: int
    completed_ns: int = 0
    outcome: Outcome = Outcome.OPEN
    reason: str = ""
    answer: object = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """One run of a handler.

    Attributes:
        flow: the number of the flow.
        actor: the name of the actor.
        part: the handler's role in the workflow.
        index: the position among the flow's side effects.
        node: the node whose host ran the handler.
        at_ns: the virtual time of the run.
    """

    flow: int
    actor: str
    part: Part
    index: int = 0
    node: str
    at_ns: int


@dataclass(frozen=True, slots=True)
class Received:
    """A message that a client received: its flow number, its publisher, and how many were dropped before it."""

    flow: int
    publisher: str
    lagged: int


@dataclass(slots=True, kw_only=True)
class Subscription:
    """One subscription of a client, from its request until the client or the node is gone.

    Attributes:
        subscriber: the number of the subscribing client.
        node: the node that the client subscribed at.
        opened_ns: when the node confirmed the subscription; None until then.
        closed_ns: when the subscription ended; None until then.
        received: the received messages, in order.
    """

    subscriber: int
    node: str
    opened_ns: int | None = None
    closed_ns: int | None = None
    received: list[Received] = field(default_factory=list)

    def has_received(self, flow: int) -> bool:
        """Whether the client received this flow's broadcast."""
        return any(message.flow == flow for message in self.received)


@dataclass(slots=True)
class FlowHistory:
    """Everything recorded about workflows and topics in one run.

    Attributes:
        flows: the clients' calls, in order of their start.
        steps: the handler runs, in order of their start.
        sessions: the clients' subscriptions, in order of their start.
    """

    flows: list[Flow] = field(default_factory=list)
    steps: list[Step] = field(default_factory=list)
    sessions: list[Subscription] = field(default_factory=list)

    def steps_of(self) -> dict[int, list[Step]]:
        """Returns the handler runs of each workflow, by the number of the flow (the client call) that began it."""
        found: dict[int, list[Step]] = {}
        for step in self.steps:
            found.setdefault(step.flow, []).append(step)
        return found

    def begun(self) -> Iterator[tuple[Flow, Step, list[Step]]]:
        """Yields each flow whose first handler ran, with that step and the later steps."""
        steps_of = self.steps_of()
        for flow in self.flows:
            first, *rest = steps_of.get(flow.number, (None,))
            if first is not None and flow.action is Part.BEGIN:
                yield flow, first, rest
