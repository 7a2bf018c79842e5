"""Checkers of actors that are stopped while they are called: pure functions of a history."""

from collections.abc import Sequence
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from simulations.clients.history import Call, FinalState, History, Outcome, Route, StopRecord

COMMIT_NS: Final = 100 * MILLISECOND_NS
"""Allowance for a call's commit, which may happen on another node than the one that was asked to stop the actor."""


def stops_answered(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Every request to stop an actor is answered, unless the node that was asked is gone."""
    del finals
    return [
        f"{stop.node} was asked to stop {stop.actor} and never answered"
        for stop in history.stops
        if stop.outcome is Outcome.OPEN
        and any(first <= stop.invoked_ns and last is None for first, last in history.runs.get(stop.node, ()))
    ]


def check_fault_free(history: History) -> list[str]:
    """Runs the checks that hold only without faults, because a host crash or a lost link reroutes calls."""
    return stop_waits_for_calls(history) + none_forgotten(history)


def stop_waits_for_calls(history: History) -> list[str]:
    """Stopping an actor completes the calls that its node had already passed to it."""
    return [
        f"call {call.number} to {call.node} waited for {stop.actor} during its stop, and completed after the stop"
        for stop in history.stops
        if stop.outcome is Outcome.OK
        for call in history.calls
        if _is_before(call, stop) and call.completed_ns > stop.completed_ns + COMMIT_NS
    ]


def _is_before(call: Call, stop: StopRecord) -> bool:
    is_its = call.route is Route.ACTOR and call.key.key == stop.actor and call.node == stop.node
    return is_its and call.level == "local" and call.invoked_ns < stop.invoked_ns


def none_forgotten(history: History) -> list[str]:
    """A call reactivates a stopped actor: no call times out while later calls are served."""
    calls = [call for call in history.calls if call.route is Route.ACTOR and call.level == "local"]
    return [
        f"call {call.number} to {call.key.key} at {call.node} was dropped: {call.reason}, and call {later.number} ran"
        for call in calls
        if call.reason.startswith("TIMEOUT")
        for later in calls
        if (later.key, later.node, later.outcome) == (call.key, call.node, Outcome.OK)
        and call.invoked_ns < later.invoked_ns
        and later.completed_ns < call.completed_ns
    ]
