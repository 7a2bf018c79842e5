"""Checkers of single-activation actors: pure functions of the recorded calls, the history and the final states.

Each returns one message for each violation.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from crdtmesh.crdts.core.clock import DRIFT_MS_MAX
from crdtmesh.replication.state.operation_ids import OPERATION_ID_MS
from crdtmesh.runtime.registry.claims import READ_STALENESS_NS, REVALIDATE_NS
from simulations.actors.actors import CHIME, DIARY, GONG, POOL, SHELF
from simulations.actors.clients import asks_by_actor
from simulations.actors.history import ActorCall, ActorHistory, FinalActor, TurnRun
from simulations.clients.history import History, Outcome

MARGIN_NS: Final = 500_000_000
"""Allowance for a round trip to the host between a majority confirmation and the turn that relies on it."""

Finals = Mapping[str, Mapping[str, FinalActor]]
"""By node, what it holds of each actor."""

Checker = Callable[[ActorHistory, History, Finals], list[str]]

LOCAL: Final = frozenset({DIARY, POOL, SHELF})
"""Actors whose writes are acknowledged by one disk."""


def active_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An actor is active at two nodes only while they disagree about which nodes host it."""
    del history, finals
    return [
        f"{overlap.name} was active on {' and '.join(overlap.nodes)}, which had seen the same for a while"
        for overlap in book.overlaps
    ]


def nothing_lost(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An acknowledged call is in the state or in a losing sibling (a saved concurrent value), on every node."""
    runs = book.runs_of()
    return [
        f"ask {ask.number} of {ask.actor.name} was acknowledged by {ask.node} and is nowhere on {node}"
        for ask in book.asks
        if not ask.later_ms and promised(ask, runs.get(ask.number, ()), history)
        for node, kept in finals.items()
        if not _holds(kept, ask)
    ]


def _retried_after_expiry(book: ActorHistory) -> set[int]:
    """Returns the calls that ran again when, by the clock of their node, their operation id had expired."""
    first_ms = {run.ask: run.wall_ms for run in reversed(book.runs)}
    return {run.ask for run in book.runs if run.wall_ms - first_ms[run.ask] >= OPERATION_ID_MS}


def nothing_invented(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A call that was refused as not applied is not in the state, and no immediate call is there twice.

    A refused call may be in a losing sibling, because calls are refused when their activation is preempted.
    """
    del history
    failures = []
    refused = {ask.number for ask in book.asks if ask.outcome is Outcome.FAILED}
    # With two voters, one wrong clock is half of the clocks, and may expire an operation id before its retry.
    expired = _retried_after_expiry(book) if len(finals) <= 2 else set()
    for node, actors in finals.items():
        for name, kept in actors.items():
            if name == CHIME:
                continue  # its state holds no call numbers
            wrong = sorted(refused.intersection(kept.state))
            failures += [f"ask {number} of {name} failed and has its effect on {node}" for number in wrong]
            may_repeat = {ask.number for ask in book.asks if ask.later_ms} | expired
            twice = [number for number, count in Counter(kept.state).items() if count > 1 and number not in may_repeat]
            failures += [f"ask {number} of {name} is in its state twice on {node}" for number in twice]
    return failures


def run_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A handler runs at most once for a call, unless the call is delayed or was retried."""
    del history, finals
    return [
        f"ask {number} of {runs[0].name} ran on {', '.join(run.node for run in runs)}"
        for number, runs in book.runs_of().items()
        if len(runs) > 1 and not (book.asks[number].later_ms or book.asks[number].is_unsure)
    ]


def seen_by_the_next(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A turn sees every majority-acknowledged turn that ran on its node or before its activation.

    It may miss turns of other activations while views differ, and turns that lost against a concurrent write and became
    losing siblings. An activation keeps revalidating with a majority, so both exceptions cover only very recent turns.
    The window is shorter if the caller received the turn's result.
    """
    del finals
    last = {number: runs[-1] for number, runs in book.runs_of().items()}
    failures = []
    by_actor = asks_by_actor(book)
    for run in book.runs:
        if run.name in LOCAL:
            continue
        word_ns = READ_STALENESS_NS if book.asks[run.ask].outcome is Outcome.OK else REVALIDATE_NS
        for ask in by_actor.get(run.name, ()):
            before = last.get(ask.number)
            is_due = ask.outcome is Outcome.OK and not ask.later_ms and ask.completed_ns < run.began_ns
            if not is_due or before is None or ask.number in run.seen or _is_excused(ask, run, history):
                continue
            known_ns = ask.completed_ns + word_ns + MARGIN_NS
            if before.node != run.node and book.activated_ns(run) < ask.completed_ns and run.began_ns <= known_ns:
                continue
            others = (last.get(number) for number in run.seen)
            if not any(_beats(other, before) for other in others if other is not None and other.began_ns <= known_ns):
                failures.append(
                    f"ask {ask.number} of {run.name} ran on {before.node} and was acknowledged; "
                    f"ask {run.ask} ran later on {run.node} and did not see it"
                )
    return failures


def later_but_not_never(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An acknowledged delayed call runs."""
    del finals
    unmade = book.unmade(history, wall_ms=book.patience_ms)
    return [f"ask {ask.number} of {ask.actor.name}, kept by {ask.node}, was never made" for ask in unmade]


def outbox_calls_run(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A delayed call that a turn requested runs if the turn was acknowledged.

    A clock that was far ahead during the turn may postpone the call by its error.
    """
    return [
        f"ask {ask.number} is in the state of {ask.actor.name} on {node}, and what it asked for later was never done"
        for ask in _ringing(book, history)
        if ask.rings_ms <= book.patience_ms + DRIFT_MS_MAX
        for node, kept in finals.items()
        if ask.outcome is Outcome.OK and ask.number in kept[ask.actor.name].state
        if ask.number not in kept[GONG].state
    ]


def outbox_calls_have_a_turn(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A delayed call that a turn requested is applied only if the turn took effect, and at most once."""
    failures = []
    for ask in _ringing(book, history):
        for node, kept in finals.items():
            count = kept[GONG].state.count(ask.number)
            final = kept[ask.actor.name]
            # A turn that lost against a higher ballot became a losing sibling, and its caller was told to retry.
            counts = ask.number in final.state or (ask.actor.name in LOCAL and ask.number in final.aside)
            if count and not counts:
                failures.append(
                    f"ask {ask.number} left nothing in {ask.actor.name}, and the gong has sounded for it on {node}"
                )
            elif count > 1:
                failures.append(f"the gong has sounded {count} times for ask {ask.number} on {node}")
    return failures


def ticks_run_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """Each occurrence of a schedule takes effect at most once."""
    del book
    return [
        f"the tick of second {tick_s} has run {count} times on {node}"
        for node, kept in finals.items()
        for tick_s, count in Counter(kept[CHIME].state).items()
        if count > 1 and not history.wipes
    ]


def claimed_ticks_run(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """Once a node has claimed an occurrence of a cron schedule, its call runs, whichever node stops."""
    last_ns = max((lost_ns for _, lost_ns in history.wipes), default=0)
    return [
        f"the tick of second {tick_s} was claimed, and its call was never made on {node}"
        for claimed_ns, tick_s in book.ticks
        for node, kept in finals.items()
        if claimed_ns > last_ns and tick_s not in kept[CHIME].state
    ]


def each_event_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An actor's history has each call that changed its state, once and in order, under a unique sequence number."""
    del history
    return book.doubled + [
        f"the state of {name} on {node} has the calls {kept.state}, and its history {kept.told}"
        for node, actors in finals.items()
        for name, kept in actors.items()
        if kept.told is not None and kept.told != kept.state
    ]


def _ringing(book: ActorHistory, history: History) -> Iterator[ActorCall]:
    """Yields the calls that request a delayed call and that began after the last disk loss."""
    last_ns = max((lost_ns for _, lost_ns in history.wipes), default=0)
    return (ask for ask in book.asks if ask.rings and ask.invoked_ns > last_ns)


CHECKERS: Final[tuple[Checker, ...]] = (
    active_once,
    nothing_lost,
    nothing_invented,
    run_once,
    seen_by_the_next,
    later_but_not_never,
    outbox_calls_run,
    outbox_calls_have_a_turn,
    ticks_run_once,
    claimed_ticks_run,
    each_event_once,
)


def check_actors(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """Runs all checkers and returns the first few violations of each."""
    return [f"{checker.__name__}: {text}" for checker in CHECKERS for text in checker(book, history, finals)[:5]]


def check_in_peace(book: ActorHistory) -> list[str]:
    """Runs the checks that hold only without faults."""
    runs = book.runs_of()
    return [
        *(
            f"ask {ask.number} was kept for later and made {len(runs.get(ask.number, ()))} times"
            for ask in book.asks
            if ask.later_ms and ask.outcome is Outcome.OK and len(runs.get(ask.number, ())) != 1
        ),
        *(
            f"ask {run.ask} was made {book.asks[run.ask].due_ms - run.wall_ms} ms before its time"
            for run in book.runs
            if run.wall_ms < book.asks[run.ask].due_ms
        ),
    ]


def promised(ask: ActorCall, runs: tuple[TurnRun, ...] | list[TurnRun], history: History) -> bool:
    """Whether the call is guaranteed to survive, by the rule of `History.promised`."""
    if ask.outcome is not Outcome.OK or not runs:
        return False
    needed = 1 if ask.actor.name in LOCAL else ask.needed
    lost = {node for node, lost_ns in history.wipes if ask.invoked_ns <= lost_ns}
    if history.has_second_mesh and needed > 1:
        return False
    return runs[-1].node not in lost or len(lost) < needed


def _is_excused(ask: ActorCall, run: TurnRun, history: History) -> bool:
    """Whether a disk was lost between the call and the turn, so that their quorums may not intersect."""
    return any(ask.invoked_ns <= lost_ns <= run.began_ns for _, lost_ns in history.wipes)


def _beats(other: TurnRun, run: TurnRun) -> bool:
    """Whether two turns were concurrent, so that one of them had to lose."""
    return other.ask not in run.seen and run.ask not in other.seen


def _holds(kept: Mapping[str, FinalActor], ask: ActorCall) -> bool:
    found = kept.get(ask.actor.name)
    return found is not None and (ask.number in found.state or ask.number in found.aside)
