"""Checkers of actors with one activation: pure functions of the recorded calls, the history and the final states.

Each returns sentences about broken promises, none when the promise was kept.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from crdtmesh.crdts.core.clock import DRIFT_MS_MAX
from crdtmesh.runtime.registry.claims import READ_STALENESS_NS, REVALIDATE_NS
from simulations.actors.actors import CHIME, DIARY, GONG, POOL, SHELF
from simulations.actors.clients import asks_by_actor
from simulations.actors.history import ActorCall, ActorHistory, FinalActor, TurnRun
from simulations.clients.history import History, Outcome

MARGIN_NS: Final = 500_000_000
"""Between a majority's word and the turn that goes by it: a way to the host and back."""

Finals = Mapping[str, Mapping[str, FinalActor]]
"""By node, what it holds of each actor."""

Checker = Callable[[ActorHistory, History, Finals], list[str]]

LOCAL: Final = frozenset({DIARY, POOL, SHELF})
"""Actors whose writes are acknowledged by one disk."""


def active_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """An actor is active at two nodes only while these see different offers of it."""
    del history, finals
    return [
        f"{overlap.name} was active on {' and '.join(overlap.nodes)}, which had seen the same for a while"
        for overlap in book.overlaps
    ]


def nothing_lost(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """What was acknowledged is in the state or among what was put aside, on every node."""
    runs = book.runs_of()
    return [
        f"ask {ask.number} of {ask.actor.name} was acknowledged by {ask.node} and is nowhere on {node}"
        for ask in book.asks
        if not ask.later_ms and promised(ask, runs.get(ask.number, ()), history)
        for node, kept in finals.items()
        if not _holds(kept, ask)
    ]


def nothing_invented(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """What was refused as not applied is not in the state, and nothing is there twice.

    It may be among what was put aside: a call is refused when its activation was overtaken, whose value then lost.
    """
    del history
    failures = []
    refused = {ask.number for ask in book.asks if ask.outcome is Outcome.FAILED}
    for node, actors in finals.items():
        for name, kept in actors.items():
            if name == CHIME:
                continue  # it has no numbers of calls
            wrong = sorted(refused.intersection(kept.state))
            failures += [f"ask {number} of {name} failed and has its effect on {node}" for number in wrong]
            later = {ask.number for ask in book.asks if ask.later_ms}
            twice = [number for number, count in Counter(kept.state).items() if count > 1 and number not in later]
            failures += [f"ask {number} of {name} is in its state twice on {node}" for number in twice]
    return failures


def run_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A handler that has run for a call is not run for it again, but for one that is kept for later, or repeated."""
    del history, finals
    return [
        f"ask {number} of {runs[0].name} ran on {', '.join(run.node for run in runs)}"
        for number, runs in book.runs_of().items()
        if len(runs) > 1 and not (book.asks[number].later_ms or book.asks[number].is_unsure)
    ]


def seen_by_the_next(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A turn sees every turn of its own node, or from before its activation, that was acknowledged at a majority.

    What other activations do meanwhile, while views differ, it can't see. Nor what lost against a write that neither
    saw it nor was seen by it: that is a conflict, and puts it aside. But an activation asks a majority again and again,
    so both excuse only what was acknowledged a moment before, and a shorter one if the caller was told what it saw.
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
    """A call for later that was acknowledged is made."""
    del finals
    unmade = book.unmade(history, wall_ms=book.patience_ms)
    return [f"ask {ask.number} of {ask.actor.name}, kept by {ask.node}, was never made" for ask in unmade]


def kept_calls_are_made(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """What a turn asked for later is done if its caller was told that it counts.

    A clock that was far ahead when the turn ran may put the call off by as much.
    """
    return [
        f"ask {ask.number} is in the state of {ask.actor.name} on {node}, and what it asked for later was never done"
        for ask in _ringing(book, history)
        if ask.rings_ms <= book.patience_ms + DRIFT_MS_MAX
        for node, kept in finals.items()
        if ask.outcome is Outcome.OK and ask.number in kept[ask.actor.name].state
        if ask.number not in kept[GONG].state
    ]


def kept_calls_have_a_turn(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """What a turn asked for later is done only if the turn counts, and once."""
    failures = []
    for ask in _ringing(book, history):
        for node, kept in finals.items():
            count = kept[GONG].state.count(ask.number)
            final = kept[ask.actor.name]
            # What lost against a higher ballot was put aside, and its caller told to call again.
            counts = ask.number in final.state or (ask.actor.name in LOCAL and ask.number in final.aside)
            if count and not counts:
                failures.append(
                    f"ask {ask.number} left nothing in {ask.actor.name}, and the gong has sounded for it on {node}"
                )
            elif count > 1:
                failures.append(f"the gong has sounded {count} times for ask {ask.number} on {node}")
    return failures


def ticks_run_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """A tick of a schedule has its effect once."""
    del book
    return [
        f"the tick of second {tick_s} has run {count} times on {node}"
        for node, kept in finals.items()
        for tick_s, count in Counter(kept[CHIME].state).items()
        if count > 1 and not history.wipes
    ]


def claimed_ticks_run(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """The call of a tick that was claimed is made, whoever stops."""
    last_ns = max((lost_ns for _, lost_ns in history.wipes), default=0)
    return [
        f"the tick of second {tick_s} was claimed, and its call was never made on {node}"
        for claimed_ns, tick_s in book.ticks
        for node, kept in finals.items()
        if claimed_ns > last_ns and tick_s not in kept[CHIME].state
    ]


def each_event_once(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """The history of an actor has each call that changed its state, once and in order, and no place two of them."""
    del history
    return book.doubled + [
        f"the state of {name} on {node} has the calls {kept.state}, and its history {kept.told}"
        for node, actors in finals.items()
        for name, kept in actors.items()
        if kept.told is not None and kept.told != kept.state
    ]


def _ringing(book: ActorHistory, history: History) -> Iterator[ActorCall]:
    """The calls whose turns ask for one for later, and that no disk was lost after."""
    last_ns = max((lost_ns for _, lost_ns in history.wipes), default=0)
    return (ask for ask in book.asks if ask.rings and ask.invoked_ns > last_ns)


CHECKERS: Final[tuple[Checker, ...]] = (
    active_once,
    nothing_lost,
    nothing_invented,
    run_once,
    seen_by_the_next,
    later_but_not_never,
    kept_calls_are_made,
    kept_calls_have_a_turn,
    ticks_run_once,
    claimed_ticks_run,
    each_event_once,
)


def check_actors(book: ActorHistory, history: History, finals: Finals) -> list[str]:
    """All of them, at most a few sentences of each."""
    return [f"{checker.__name__}: {text}" for checker in CHECKERS for text in checker(book, history, finals)[:5]]


def check_in_peace(book: ActorHistory) -> list[str]:
    """What must not happen where nothing goes wrong."""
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
    """Whether the mesh owes it: the same rule as `History.promised`."""
    if ask.outcome is not Outcome.OK or not runs:
        return False
    needed = 1 if ask.actor.name in LOCAL else ask.needed
    lost = {node for node, lost_ns in history.wipes if ask.invoked_ns <= lost_ns}
    return runs[-1].node not in lost or len(lost) < needed


def _is_excused(ask: ActorCall, run: TurnRun, history: History) -> bool:
    """A majority that has lost a disk since may not meet the next one."""
    return any(ask.invoked_ns <= lost_ns <= run.began_ns for _, lost_ns in history.wipes)


def _beats(other: TurnRun, run: TurnRun) -> bool:
    """Whether two turns were concurrent, so that one of them had to lose."""
    return other.ask not in run.seen and run.ask not in other.seen


def _holds(kept: Mapping[str, FinalActor], ask: ActorCall) -> bool:
    found = kept.get(ask.actor.name)
    return found is not None and (ask.number in found.state or ask.number in found.aside)
