"""Checkers of workflows and topics: pure functions of the recorded errands, the history and the final states.

Each returns one message for each violation. Effects and messages are delivered at most once, so a loss is a violation
in only two cases: a client subscribed at the publishing node, and the broadcasts after the heal.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import Final

from crdtmesh.runtime.messaging.workflow_runner import HOPS_MAX
from simulations.clients.history import History, Outcome
from simulations.flows.actors import CLERK, RUNNER, piped
from simulations.flows.history import Errand, FlowHistory, Part, Step, Subscription, Way

Finals = Mapping[str, Collection[int]]
"""By node, the errands in the state of the clerk."""

Checker = Callable[[FlowHistory, History, Finals], list[str]]

ORDER: Final = {Part.EFFECT: 0, Part.HEAR: 1, Part.FINISH: 2, Part.AGAIN: 2}
"""Effects, then a broadcast, then a pipe or a forward."""


def in_order(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """One turn's requests to one actor run in the specified order, with effects in the order of request."""
    del history, finals
    failures = []
    for errand, first, rest in book.begun():
        ran = [step for step in rest if step.actor == RUNNER.name]
        # If the actor moves meanwhile, calls are in flight to both nodes and have no order.
        specified = sorted(ran, key=lambda step: (ORDER[step.part], step.index))
        if len({step.node for step in ran}) == 1 and ran != specified:
            shown = ", ".join(_shown(step) for step in ran)
            failures.append(f"errand {errand.number} began on {first.node} and went on as {shown}")
    return failures


def done_once(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """Each effect and message is delivered at most once, and a forwarding loop ends at the hop limit."""
    del history, finals
    failures = []
    for number, steps in book.steps_of().items():
        for (actor, part, index), count in Counter((step.actor, step.part, step.index) for step in steps).items():
            if count > (HOPS_MAX if part is Part.AGAIN else 1):
                failures.append(f"errand {number} ran {part} {index} of {actor} {count} times")
    return failures


def only_of_what_happened(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A failed turn has no effects, and a call that was refused as not applied leaves no trace."""
    del history
    failures = []
    for errand, _, rest in book.begun():
        if errand.fails and rest:
            failures.append(f"errand {errand.number} failed, and {_shown(rest[0])} ran for it")
        if not errand.fails and errand.outcome is Outcome.FAILED:
            if rest:
                failures.append(f"errand {errand.number} was not applied ({errand.reason}), and {_shown(rest[0])} ran")
            failures += [
                f"errand {errand.number} was not applied ({errand.reason}), and is in the state of {node}"
                for node, kept in finals.items()
                if errand.number in kept
            ]
    return failures


def behind_the_commit(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A turn's effects start only after the turn is durable."""
    return [
        f"{_shown(rest[0])} ran for errand {errand.number}, which {first.node} has forgotten: it is not on {node}"
        for errand, first, rest in book.begun()
        if errand.is_kept and rest and not history.wipes_between(first.node, first.at_ns, history.ended_ns)
        for node, kept in finals.items()
        if errand.number not in kept
    ]


def answered_by_the_last(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """The caller gets the last actor's result, whose input was the first actor's result (pipe) or input (forward)."""
    del history, finals
    return [
        f"errand {errand.number} ({errand.way}) was answered {errand.answer!r}, {_expected(errand)!r} expected"
        for errand in book.errands
        if errand.outcome is Outcome.OK and errand.action is Part.BEGIN and errand.answer != _expected(errand)
    ]


def heard_as_sent(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A subscribed client receives only published messages, each at most once, and in order for each node."""
    del history, finals
    begun = {errand.number: first for errand, first, _ in book.begun() if errand.is_told and not errand.fails}
    failures = []
    for session in book.sessions:
        last: dict[str, int] = {}
        heard = Counter(message.errand for message in session.heard)
        failures += [f"{_ear(session)} heard errand {errand} {n} times" for errand, n in heard.items() if n > 1]
        for message in session.heard:
            first = begun.get(message.errand)
            if first is None or message.publisher != CLERK.name:
                failures.append(f"{_ear(session)} heard errand {message.errand}, which {message.publisher} never sent")
            elif first.at_ns < last.get(first.node, 0):
                failures.append(f"{_ear(session)} heard errand {message.errand} of {first.node} behind a later one")
            else:
                last[first.node] = first.at_ns
    return failures


def heard_at_home(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """A client receives every broadcast of its own node, from the moment that the node confirms its subscription."""
    del history, finals
    return [
        f"{_ear(session)} has not heard errand {errand.number}, which was broadcast there"
        for errand, first, _ in book.begun()
        if errand.is_told and errand.outcome is Outcome.OK
        for session in book.sessions
        if _listened(session, first, errand) and not session.has_heard(errand.number)
    ]


CHECKERS: Final[tuple[Checker, ...]] = (
    in_order,
    done_once,
    only_of_what_happened,
    behind_the_commit,
    answered_by_the_last,
    heard_as_sent,
    heard_at_home,
)


def check_flows(book: FlowHistory, history: History, finals: Finals) -> list[str]:
    """Runs all checkers and returns the first few violations of each."""
    return [f"{checker.__name__}: {text}" for checker in CHECKERS for text in checker(book, history, finals)[:5]]


def _expected(errand: Errand) -> object:
    answers = {
        Way.NONE: piped(errand.number),
        Way.PIPE: [piped(errand.number)],
        Way.FORWARD: [errand.number],
        Way.RING: "no answer",
    }
    return answers[errand.way]


def _listened(session: Subscription, first: Step, errand: Errand) -> bool:
    """Whether a client was subscribed at the errand's node from the errand's first turn until its reply."""
    if session.node != first.node or session.opened_ns is None or session.opened_ns > first.at_ns:
        return False
    return session.closed_ns is None or session.closed_ns > errand.completed_ns


def _ear(session: Subscription) -> str:
    return f"client {session.ear}, which listened at {session.node},"


def _shown(step: Step) -> str:
    return f"{step.part} {step.index} of {step.actor} on {step.node}"
