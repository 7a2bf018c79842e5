"""Checks a real mesh with the simulator's checkers, by inferring from the final states which calls took effect.

A real node does not report which replication event a call created, so each call gets a synthetic event. A node has
applied the event if it shows the call's *witness*: the unique element that the call added is present or was removed
later, or the element that the call removed is absent. A call is assumed to have observed the updates that its node had
acknowledged before it. It may have observed more, which only makes the register specification more lenient. For sets
this is exact enough, because only acknowledged elements are removed.

The inference has three blind spots. An element that was both lost and removed counts as removed. A duplicate addition
to a set is not detected, although a duplicate counter update is. An overwritten text counts as applied.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from simulations.checks import history as checkers
from simulations.checks import state
from simulations.clients.history import Applied, Call, FinalState, History, Outcome, including


@dataclass(frozen=True, slots=True)
class Holding:
    """One node's final state of a system."""

    node: str
    digest: str
    values: Mapping[EntryKey, PlainValue]
    queued_bytes: int


@dataclass(frozen=True, slots=True)
class Judgement:
    """The findings of the checkers.

    Attributes:
        lost: acknowledged updates that a node lacks, and counters below their acknowledged sum.
        broken: all violated guarantees, including those losses.
    """

    lost: int
    broken: tuple[str, ...]


LOSSES: Final = ("no_lost_update", "counter_exact")


def judge(history: History, holdings: Sequence[Holding]) -> Judgement:
    """Runs the simulator's checkers on a history and the final state of all nodes."""
    witnessed = History(calls=[call for call in history.calls if call.event is not None], wipes=history.wipes)
    _note_what_was_seen(witnessed)
    finals = [_final(witnessed, holding) for holding in holdings]
    for call in witnessed.calls:
        call.times_applied = int(any(_left_a_trace(call, holding) for holding in holdings))
    found = {
        checker.__name__: checker(of, finals)
        for checker, of in (
            (checkers.convergence, history),
            (checkers.no_lost_update, witnessed),
            (checkers.all_or_nothing, witnessed),
            (checkers.applied_once, witnessed),
            (checkers.counter_exact, history),
            (checkers.meaning, witnessed),
            (checkers.session_order, history),
            (checkers.answered, history),
            (checkers.nothing_queued, history),
            (state.reads_at_levels, history),
            (state.tokens_cover, history),
            (state.batches_whole, history),
        )
    }
    broken = tuple(f"{name}: {text}" for name, texts in found.items() for text in texts)
    return Judgement(sum(len(found[name]) for name in LOSSES), broken)


def not_held_up(history: History, unharmed: Sequence[str]) -> list[str]:
    """Checks that a node without a host fault answered every call at level `local`, whatever the network did."""
    return [
        f"progress: call {call.number} to {call.node} was {call.outcome}: {call.reason}"
        for call in history.calls
        if call.level == "local" and not call.brought and call.node in unharmed and call.outcome is not Outcome.OK
    ]


def _note_what_was_seen(history: History) -> None:
    for call in history.calls:
        for other in history.calls:
            is_before = other.outcome is Outcome.OK and other.completed_ns <= call.invoked_ns
            is_before = is_before and not history.wipes_between(call.node, other.invoked_ns, call.invoked_ns)
            if is_before and other.node == call.node and other.key == call.key and other.event is not None:
                call.visible = including(call.visible, other.event)


def _final(history: History, holding: Holding) -> FinalState:
    removed = {
        (call.key, operation.arguments[0])
        for call in history.calls
        if call.outcome is not Outcome.FAILED
        for operation in call.operations
        if operation.name == "remove"
    }
    applied: Applied = {}
    for call in history.calls:
        assert call.event is not None
        # A lost disk can take both an element and its removal, so that no other node ever saw the call.
        if call.operations[0].name == "add" and not history.promised(call) and not _left_a_trace(call, holding):
            continue
        for index, operation in enumerate(call.operations):
            if _is_applied(call, operation, holding, removed):
                number = call.event.first + index
                applied = including(applied, call.event._replace(first=number, last=number))
    return FinalState(holding.node, bytes.fromhex(holding.digest), holding.values, applied, holding.queued_bytes)


def _is_applied(call: Call, operation: Operation, holding: Holding, removed: set[tuple[EntryKey, PlainValue]]) -> bool:
    argument = operation.arguments[0]
    held = holding.values.get(call.key)
    if operation.name == "set":
        return call.outcome is Outcome.OK or held == argument
    is_there = isinstance(held, list | tuple) and argument in held
    if operation.name == "remove":
        return not is_there
    return is_there or (call.key, argument) in removed


def _left_a_trace(call: Call, holding: Holding) -> bool:
    """Returns whether the state contains something that only this call can have written."""
    held = holding.values.get(call.key)
    written = [operation.arguments[0] for operation in call.operations if operation.name in {"add", "set"}]
    return any(argument == held or (isinstance(held, list | tuple) and argument in held) for argument in written)
