"""Checkers of workflows and topics: pure functions of the recorded flows, the history and the final states.

Each returns one message for each violation. Effects and messages are delivered at most once, so a loss is a violation
in only two cases: a client subscribed at the publishing node, and the broadcasts after the heal.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import Final

from crdtmesh.runtime.effects.route_runner import HOPS_MAX
from simulations.clients.history import History, Outcome
from simulations.flows.actors import CLERK, RUNNER, piped
from simulations.flows.history import Flow, FlowHistory, Part, Step, Subscription, Way

Finals = Mapping[str, Collection[int]]
"""By node, the flows in the state of the clerk."""

Checker = Callable[[FlowHistory, History, Finals], list[str]]

ORDER: Final = {Part.EFFECT: 0, Part.HEAR: 1, Part.FINISH: 2, Part.AGAIN: 2}
"""Effects, then a broadcast, then a pipe or a forward."""


def in_order(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """One turn's requests to one actor run in the specified order, with effects in the order of request."""
    del history, finals
    failures = []
    for flow, first, rest in flow_history.begun():
        ran = [step for step in rest if step.actor == RUNNER.name]
        # If the actor moves meanwhile, calls are in flight to both nodes and have no order.
        specified = sorted(ran, key=lambda step: (ORDER[step.part], step.index))
        if len({step.node for step in ran}) == 1 and ran != specified:
            shown = ", ".join(_shown(step) for step in ran)
            failures.append(f"flow {flow.number} began on {first.node} and continued as {shown}")
    return failures


def done_once(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """Each effect and message is delivered at most once, and a forwarding loop ends at the hop limit."""
    del history, finals
    failures = []
    for number, steps in flow_history.steps_of().items():
        for (actor, part, index), count in Counter((step.actor, step.part, step.index) for step in steps).items():
            if count > (HOPS_MAX if part is Part.AGAIN else 1):
                failures.append(f"flow {number} ran {part} {index} of {actor} {count} times")
    return failures


def failed_turns_have_no_effects(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A failed turn has no effects, and a call that was refused as not applied leaves no trace."""
    del history
    failures = []
    for flow, _, rest in flow_history.begun():
        if flow.fails and rest:
            failures.append(f"flow {flow.number} failed, but {_shown(rest[0])} ran for it")
        if not flow.fails and flow.outcome is Outcome.FAILED:
            if rest:
                failures.append(f"flow {flow.number} was not applied ({flow.reason}), but {_shown(rest[0])} ran")
            failures += [
                f"flow {flow.number} was not applied ({flow.reason}), but is in the state of {node}"
                for node, kept in finals.items()
                if flow.number in kept
            ]
    return failures


def effects_follow_commit(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A turn's effects start only after the turn is durable."""
    return [
        f"{_shown(rest[0])} ran for flow {flow.number}, which was not durable on {first.node}: it is missing on {node}"
        for flow, first, rest in flow_history.begun()
        if flow.is_stored and rest and not history.wipes_between(first.node, first.at_ns, history.ended_ns)
        for node, kept in finals.items()
        if flow.number not in kept
    ]


def last_actor_replies(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """The caller gets the last actor's result, whose input was the first actor's result (pipe) or input (forward)."""
    del history, finals
    return [
        f"flow {flow.number} ({flow.way}) returned {flow.answer!r}, expected {_expected(flow)!r}"
        for flow in flow_history.flows
        if flow.outcome is Outcome.OK and flow.action is Part.BEGIN and flow.answer != _expected(flow)
    ]


def received_as_published(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A subscribed client receives only published messages, each at most once, and in order for each node."""
    del history, finals
    begun = {flow.number: first for flow, first, _ in flow_history.begun() if flow.broadcasts and not flow.fails}
    failures = []
    for session in flow_history.sessions:
        last: dict[str, int] = {}
        received = Counter(message.flow for message in session.received)
        failures += [
            f"{_subscriber_name(session)} received flow {flow} {n} times" for flow, n in received.items() if n > 1
        ]
        for message in session.received:
            first = begun.get(message.flow)
            if first is None or message.publisher != CLERK.name:
                failures.append(
                    f"{_subscriber_name(session)} received flow {message.flow}, which {message.publisher} never sent"
                )
            elif first.at_ns < last.get(first.node, 0):
                failures.append(
                    f"{_subscriber_name(session)} received flow {message.flow} of {first.node} after a later flow"
                )
            else:
                last[first.node] = first.at_ns
    return failures


def local_broadcasts_received(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A client receives every broadcast of its own node, from the moment that the node confirms its subscription."""
    del history, finals
    return [
        f"{_subscriber_name(session)} did not receive flow {flow.number}, which was broadcast there"
        for flow, first, _ in flow_history.begun()
        if flow.broadcasts and flow.outcome is Outcome.OK
        for session in flow_history.sessions
        if _listened(session, first, flow) and not session.has_received(flow.number)
    ]


CHECKERS: Final[tuple[Checker, ...]] = (
    in_order,
    done_once,
    failed_turns_have_no_effects,
    effects_follow_commit,
    last_actor_replies,
    received_as_published,
    local_broadcasts_received,
)


def check_flows(flow_history: FlowHistory, history: History, finals: Finals) -> list[str]:
    """Runs all checkers and returns the first few violations of each."""
    return [
        f"{checker.__name__}: {text}" for checker in CHECKERS for text in checker(flow_history, history, finals)[:5]
    ]


def _expected(flow: Flow) -> object:
    answers = {
        Way.NONE: piped(flow.number),
        Way.PIPE: [piped(flow.number)],
        Way.FORWARD: [flow.number],
        Way.RING: "no answer",
    }
    return answers[flow.way]


def _listened(session: Subscription, first: Step, flow: Flow) -> bool:
    """Whether a client was subscribed at the flow's node from the flow's first turn until its reply."""
    if session.node != first.node or session.opened_ns is None or session.opened_ns > first.at_ns:
        return False
    return session.closed_ns is None or session.closed_ns > flow.completed_ns


def _subscriber_name(session: Subscription) -> str:
    return f"client {session.subscriber}, subscribed at {session.node},"


def _shown(step: Step) -> str:
    return f"{step.part} {step.index} of {step.actor} on {step.node}"
