"""Checkers of single-activation actors: pure functions of the recorded calls, the history and the final states.

Each returns one message for each violation.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from crdtmesh.crdts.core.clock import DRIFT_MS_MAX
from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_MS
from crdtmesh.runtime.model.claims import READ_STALENESS_NS, REVALIDATE_NS
from simulations.actors.actors import CHIME, DIARY, GONG, POOL, SHELF
from simulations.actors.clients import calls_by_actor
from simulations.actors.history import ActorCall, ActorHistory, Conflict, FinalActor, TurnRun
from simulations.clients.history import History, Outcome

MARGIN_NS: Final = 500_000_000
"""Allowance for a round trip to the host between a majority confirmation and the turn that relies on it."""

Finals = Mapping[str, Mapping[str, FinalActor]]
"""By node, what it holds of each actor."""

Checker = Callable[[ActorHistory, History, Finals], list[str]]

LOCAL: Final = frozenset({DIARY, POOL, SHELF})
"""Actors whose writes are acknowledged by one disk."""


def active_once(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An actor is active at two nodes only while they disagree about which nodes host it."""
    del history, finals
    return [
        f"{overlap.name} was active on {' and '.join(overlap.nodes)}, although their views agreed"
        for overlap in actor_history.overlaps
    ]


def nothing_lost(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An acknowledged call is in the state or in a losing sibling (a saved concurrent value), on every node."""
    runs = actor_history.runs_of()
    return [
        f"actor call #{call.number} of {call.actor.name} was acknowledged by {call.node} and is missing on {node}"
        for call in actor_history.calls
        if not call.delay_ms and promised(call, runs.get(call.number, ()), history)
        for node, stored in finals.items()
        if not _holds(stored, call)
    ]


def _retried_after_expiry(actor_history: ActorHistory, history: History) -> set[int]:
    """Returns the calls that ran again at a node that started under a wrong clock, by which their id had expired.

    A node that was already running has no excuse, because its monotonic clock shows that the time has jumped.
    """
    first_ms = {run.call_number: run.wall_ms for run in reversed(actor_history.runs)}
    return {
        run.call_number
        for run in actor_history.runs
        if run.wall_ms - first_ms[run.call_number] >= OPERATION_ID_MS
        and history.started_under_wrong_clock(run.node, run.began_ns)
    }


def nothing_invented(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A call that was refused as not applied is not in the state, and no immediate call is there twice.

    A refused call may be in a losing sibling, because calls are refused when their activation is preempted.
    """
    failures = []
    refused = {call.number for call in actor_history.calls if call.outcome is Outcome.FAILED}
    # With two voters, one wrong clock is half of the clocks, and may expire an operation id before its retry.
    expired = _retried_after_expiry(actor_history, history) if len(finals) <= 2 else set()
    for node, actors in finals.items():
        for name, stored in actors.items():
            if name == CHIME:
                continue  # its state holds no call numbers
            wrong = sorted(refused.intersection(stored.state))
            failures += [f"actor call #{number} of {name} failed, but took effect on {node}" for number in wrong]
            may_repeat = {call.number for call in actor_history.calls if call.delay_ms} | expired
            twice = [
                number for number, count in Counter(stored.state).items() if count > 1 and number not in may_repeat
            ]
            failures += [f"actor call #{number} of {name} is in its state twice on {node}" for number in twice]
    return failures


def run_once(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A handler runs at most once for a call, unless the call is delayed or was retried."""
    del history, finals
    return [
        f"actor call #{number} of {runs[0].name} ran on {', '.join(run.node for run in runs)}"
        for number, runs in actor_history.runs_of().items()
        if len(runs) > 1
        and not (actor_history.calls[number].delay_ms or actor_history.calls[number].had_unknown_outcome)
    ]


def later_turns_see_writes(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A turn sees every majority-acknowledged turn that ran on its node or before its activation.

    It may miss turns of other activations while views differ, and turns that lost against a concurrent write and became
    losing siblings. An activation keeps revalidating with a majority, so both exceptions cover only very recent turns.
    The window is shorter if the caller received the turn's result.
    """
    del finals
    last = {number: runs[-1] for number, runs in actor_history.runs_of().items()}
    failures = []
    by_actor = calls_by_actor(actor_history)
    for run in actor_history.runs:
        if run.name in LOCAL:
            continue
        own = actor_history.calls[run.call_number]
        has_result = own.outcome is Outcome.OK and not own.delay_ms  # the reply to a delayed call precedes its turn
        staleness_ns = READ_STALENESS_NS if has_result else REVALIDATE_NS
        for call in by_actor.get(run.name, ()):
            before = last.get(call.number)
            is_due = call.outcome is Outcome.OK and not call.delay_ms and call.completed_ns < run.began_ns
            if not is_due or before is None or call.number in run.seen or _is_excused(call, run, history):
                continue
            known_ns = call.completed_ns + staleness_ns + MARGIN_NS
            if (
                before.node != run.node
                and actor_history.activated_ns(run) < call.completed_ns
                and run.began_ns <= known_ns
            ):
                continue
            others = (last.get(number) for number in run.seen)
            if not any(_beats(other, before) for other in others if other is not None and other.began_ns <= known_ns):
                failures.append(
                    f"actor call #{call.number} of {run.name} ran on {before.node} and was acknowledged; "
                    f"actor call #{run.call_number} ran later on {run.node} and did not see it"
                )
    return failures


def delayed_calls_run(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An acknowledged delayed call runs."""
    del finals
    overdue = actor_history.overdue(history, wall_ms=actor_history.due_by_ms)
    return [f"actor call #{call.number} of {call.actor.name}, stored by {call.node}, never ran" for call in overdue]


def outbox_calls_run(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A delayed call that a turn requested runs if the turn took effect, whether or not its caller got a reply.

    A clock that was far ahead during the turn may postpone the call by its error.
    """
    return [
        f"actor call #{call.number} is in the state of {call.actor.name} on {node}, but its outbox call never ran"
        for call in _ringing(actor_history, history)
        if call.rings_ms <= actor_history.due_by_ms + DRIFT_MS_MAX
        for node, stored in finals.items()
        if call.number in stored[call.actor.name].state
        if call.number not in stored[GONG].state
    ]


def outbox_calls_have_a_turn(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A delayed call that a turn requested is applied only if the turn took effect, and at most once."""
    failures = []
    for call in _ringing(actor_history, history):
        for node, stored in finals.items():
            count = stored[GONG].state.count(call.number)
            final = stored[call.actor.name]
            # A turn that lost against a higher ballot became a losing sibling, and its caller was told to retry.
            counts = call.number in final.state or (call.actor.name in LOCAL and call.number in final.siblings)
            if count and not counts:
                failures.append(
                    f"actor call #{call.number} had no effect on {call.actor.name}, but its outbox call ran on {node}"
                )
            elif count > 1:
                failures.append(f"the outbox call of actor call #{call.number} ran {count} times on {node}")
    return failures


def ticks_run_once(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """Each occurrence of a schedule takes effect at most once."""
    del actor_history
    return [
        f"the occurrence of second {tick_s} ran {count} times on {node}"
        for node, stored in finals.items()
        for tick_s, count in Counter(stored[CHIME].state).items()
        if count > 1 and not history.wipes
    ]


def claimed_ticks_run(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """Once a node has claimed an occurrence of a cron schedule, its call runs, whichever node stops."""
    last_ns = max((lost_ns for _, lost_ns in history.wipes), default=0)
    return [
        f"the occurrence of second {tick_s} was claimed, but its call never ran on {node}"
        for claimed_ns, tick_s in actor_history.ticks
        for node, stored in finals.items()
        if claimed_ns > last_ns and tick_s not in stored[CHIME].state
    ]


def each_event_once(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An actor's history has each call that changed its state, once and in order, under a unique sequence number.

    A sequence number may be used again if a majority of the disks were lost, and with them the event that had it.
    """
    return [
        f"sequence number {each.place} of {each.name} holds two calls: "
        f"{each.earlier.call_number} and {each.later.call_number}"
        for each in actor_history.conflicts
        if not _majority_was_lost(each, actor_history, history)
    ] + [
        f"the state of {name} on {node} has the calls {stored.state}, but its history has {stored.events}"
        for node, actors in finals.items()
        for name, stored in actors.items()
        if stored.events is not None and stored.events != stored.state
    ]


def _majority_was_lost(conflict: Conflict, actor_history: ActorHistory, history: History) -> bool:
    """Whether a majority of the nodes lost their disks after the earlier event's call began and before the conflict."""
    since_ns = actor_history.calls[conflict.earlier.call_number].invoked_ns
    lost = {node for node, lost_ns in history.wipes if since_ns <= lost_ns <= conflict.later.seen_ns}
    return len(lost) >= conflict.earlier.needed


def _ringing(actor_history: ActorHistory, history: History) -> Iterator[ActorCall]:
    """Yields the calls that request a delayed call and that began after the last disk loss."""
    last_ns = max((lost_ns for _, lost_ns in history.wipes), default=0)
    return (call for call in actor_history.calls if call.rings and call.invoked_ns > last_ns)


CHECKERS: Final[tuple[Checker, ...]] = (
    active_once,
    nothing_lost,
    nothing_invented,
    run_once,
    later_turns_see_writes,
    delayed_calls_run,
    outbox_calls_run,
    outbox_calls_have_a_turn,
    ticks_run_once,
    claimed_ticks_run,
    each_event_once,
)


def check_actors(actor_history: ActorHistory, history: History, finals: Finals) -> list[str]:
    """Runs all checkers and returns the first few violations of each."""
    return [
        f"{checker.__name__}: {text}" for checker in CHECKERS for text in checker(actor_history, history, finals)[:5]
    ]


def check_fault_free(actor_history: ActorHistory) -> list[str]:
    """Runs the checks that hold only without faults."""
    runs = actor_history.runs_of()
    return [
        *(
            f"actor call #{call.number} was delayed and ran {len(runs.get(call.number, ()))} times"
            for call in actor_history.calls
            if call.delay_ms and call.outcome is Outcome.OK and len(runs.get(call.number, ())) != 1
        ),
        *(
            f"actor call #{run.call_number} ran {actor_history.calls[run.call_number].due_ms - run.wall_ms} ms early"
            for run in actor_history.runs
            if run.wall_ms < actor_history.calls[run.call_number].due_ms
        ),
    ]


def promised(call: ActorCall, runs: tuple[TurnRun, ...] | list[TurnRun], history: History) -> bool:
    """Whether the call is guaranteed to survive, by the rule of `History.promised`."""
    if call.outcome is not Outcome.OK or not runs:
        return False
    needed = 1 if call.actor.name in LOCAL else call.needed
    lost = {node for node, lost_ns in history.wipes if call.invoked_ns <= lost_ns}
    if history.has_second_mesh and needed > 1:
        return False
    return runs[-1].node not in lost or len(lost) < needed


def _is_excused(call: ActorCall, run: TurnRun, history: History) -> bool:
    """Whether a disk was lost between the call and the turn, so that their quorums may not intersect."""
    return any(call.invoked_ns <= lost_ns <= run.began_ns for _, lost_ns in history.wipes)


def _beats(other: TurnRun, run: TurnRun) -> bool:
    """Whether two turns were concurrent, so that one of them had to lose."""
    return other.call_number not in run.seen and run.call_number not in other.seen


def _holds(stored: Mapping[str, FinalActor], call: ActorCall) -> bool:
    found = stored.get(call.actor.name)
    return found is not None and (call.number in found.state or call.number in found.siblings)
