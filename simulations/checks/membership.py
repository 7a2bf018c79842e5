"""Membership checkers: pure functions of the nodes' membership changes and of when each process ran.

Loss, delay and pauses can make nodes suspect healthy members and declare them dead. That is allowed, and counted. A
membership change without any cause is a violation.
"""

from collections.abc import Callable
from typing import Final

from gossip.outputs import MemberChange
from simulations.clients.history import History

MemberChecker = Callable[[History], list[str]]

# A machine's clock may run 5% fast or slow, and a probe's duration is measured by that clock.
_CLOCK_SLACK: Final = 8


def death_follows_suspicion(history: History) -> list[str]:
    """A member is declared dead at an incarnation only after it was suspected at that incarnation."""
    suspected: set[tuple[str, int]] = set()
    failures = []
    for note in history.conclusions:
        who = note.member, note.incarnation
        if note.change is MemberChange.SUSPECTED:
            suspected.add(who)
        elif note.change is MemberChange.DIED and who not in suspected:
            failures.append(f"{note.node} declared {note.member} dead at unsuspected incarnation {note.incarnation}")
    return failures


def refutation_is_newer(history: History) -> list[str]:
    """Only a higher incarnation, which only the member itself can issue, refutes a suspicion or a death."""
    return [
        f"{note.node} declared {note.member} alive at incarnation {note.incarnation}, after {note.before}"
        for note in history.conclusions
        if note.change in (MemberChange.REFUTED, MemberChange.JOINED)
        and note.before is not None
        and note.incarnation <= note.before
    ]


def acks_come_from_running_nodes(history: History) -> list[str]:
    """A probe is acknowledged only by a process that ran at some time during the probe."""
    return [
        f"{answer.node} got an ack from {answer.member} at {answer.ended_ns / 1e9:.2f} s, which was down"
        for answer in history.answers
        if not _ran_between(history, answer.member, answer.ended_ns - answer.took_ns, answer.ended_ns)
    ]


MEMBER_CHECKERS: Final[tuple[MemberChecker, ...]] = (
    death_follows_suspicion,
    refutation_is_newer,
    acks_come_from_running_nodes,
)
"""All membership checkers."""


def check_members(history: History) -> list[str]:
    """Runs the membership checkers and returns the violations, each with the name of its checker."""
    return [f"{checker.__name__}: {failure}" for checker in MEMBER_CHECKERS for failure in checker(history)]


def _ran_between(history: History, name: str, start_ns: int, end_ns: int) -> bool:
    start_ns -= (end_ns - start_ns) // _CLOCK_SLACK
    return any(first <= end_ns and (last is None or start_ns <= last) for first, last in history.runs.get(name, ()))
