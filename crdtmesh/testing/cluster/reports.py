"""The report of a simulated test that has failed, and the warnings of one that has passed."""

import functools
import os
import textwrap
import traceback
from collections.abc import Callable, Hashable, Iterator, Sequence
from types import TracebackType
from typing import Final

from crdtmesh.testing.cluster.errors import Endless, NotSimulated, application_traceback, traceback_text
from crdtmesh.testing.cluster.findings import Findings, causes
from crdtmesh.testing.cluster.runs import Run, shrink
from crdtmesh.testing.counterexample import Counterexample

_TRACEBACKS_MAX: Final = 5

_SHARED_LIFESPAN: Final = (
    "A system has a lifespan, and all simulated hosts share its globals. If it closes a pool there, one host's end "
    "closes it for all; let it count its users, as the guide 'Testing under faults' shows."
)


def warnings_of(runs: Sequence[Run], *, expects_outages: bool) -> Iterator[str]:
    """Yields each reason why the seeds of a test may have passed despite a mistake."""
    found = [run.findings for run in runs]
    yield from _silent_failures(runs)
    yield from _notes(found)
    if not any(run.has_run_code for run in runs):
        yield "no handler or program ran in any seed, so the test checked none of your code"
    if any(run.wants_faults for run in runs) and not any(run.has_hit for run in runs):
        yield (
            "no fault hit anything in any seed; make the calls inside `async with cluster.faults()`, await their work "
            "there, or run more seeds"
        )
    is_one_sided = any(each.has_changed_crdt for each in found) and not any(each.has_changed_apart for each in found)
    if is_one_sided and expects_outages and any(run.has_default_faults for run in runs):
        yield (
            "CRDT actors changed, but in no seed on two sides of a partition, so no conflict was tested; inside "
            "`cluster.faults()`, write through a client for each node, as in `map(cluster.client, cluster.names)`"
        )


def _silent_failures(runs: Sequence[Run]) -> Iterator[str]:
    received = {failure.kind for run in runs for failure in run.findings.failures if failure.is_received}
    reported: set[Hashable] = set()
    for run in runs:
        for failure in run.findings.failures:
            # A fault can lose the reply with an exception that the application otherwise handles.
            may_be_lost = failure.kind in received and run.findings.unanswered > 0
            if not (failure.is_received or failure.is_stored or may_be_lost or failure.kind in reported):
                reported.add(failure.kind)
                yield f"in seed {run.seed}, an exception reached no caller. {failure.text}"


def _notes(found: Sequence[Findings]) -> Iterator[str]:
    yield from dict.fromkeys(warning for each in found for warning in each.warnings)
    if unhosted := sorted({name for each in found for name in each.unhosted}):
        yield (
            f"there is work for systems that the test does not host: {', '.join(unhosted)}. It is paused, and "
            "dead_letters() omits it; to rehearse it, pass a real or fake System of that name to @simulated"
        )


def report(run: Run, replay: Callable[..., Run], changed: Callable[[], list[str]]) -> AssertionError:
    """Repeats and shrinks a failed run, and returns the exception that describes it."""
    if isinstance(run.error, NotSimulated):
        failure = AssertionError("\n".join([str(run.error), *run.error.__notes__]))
        return failure.with_traceback(_frames(run, run.error))
    if isinstance(run.error, Endless):  # another run would take as long
        return _counterexample(run, _how_to_replay(run.seed))
    second = replay(run.seed)
    if second.digest != run.digest:
        return _counterexample(run, _why_it_differs(run, second, changed()))
    shrunk = shrink(functools.partial(replay, run.seed), run)
    needs = ""
    if run.wants_faults and not shrunk.faults:
        needs = "It fails without any fault of the seed. "
    elif shrunk is not run:
        needs = f"It needs only {len(shrunk.faults)} of the seed's {len(run.faults)} faults. "
    return _counterexample(shrunk, needs + _how_to_replay(run.seed))


def _counterexample(run: Run, advice: str) -> Counterexample:
    story = textwrap.indent(run.story.excerpt() or "(no handler ran)", "    ")
    handlers = list(dict.fromkeys(failure.text for failure in run.findings.failures))[-_TRACEBACKS_MAX:]
    hints = [*_notes([run.findings]), *([_SHARED_LIFESPAN] if run.findings.has_lifespan else [])]
    assert run.error is not None
    parts = [f"seed {run.seed} fails:", story, *handlers, _error_text(run.error), *hints, advice]
    failure = Counterexample(run.story.text(), "\n\n".join(parts), run.seed).with_traceback(_frames(run, run.error))
    failure.__cause__ = run.error
    for cause in causes(run.error):  # pytest would print their frames before the story
        cause.__traceback__ = None
        cause.__suppress_context__ = True
    return failure


def _error_text(error: BaseException) -> str:
    if any(application_traceback(traceback.walk_tb(cause.__traceback__)) for cause in causes(error)):
        return traceback_text(error)
    return "".join(traceback.format_exception(error)).rstrip()  # such as a node's internal error


def _frames(run: Run, error: BaseException) -> TracebackType | None:
    """Returns the application's frames of an error or else of its cause, in which `pytest --pdb` stops."""
    if isinstance(error, NotSimulated) and not run.story.shows_values:
        return None  # pytest would print the handler's arguments
    found = (application_traceback(traceback.walk_tb(cause.__traceback__)) for cause in causes(error))
    return next(filter(None, found), None)


def _how_to_replay(seed: int) -> str:
    replay = f"To run it again, pass seeds=[{seed}] to @simulated"
    if (value := os.environ.get("PYTHONHASHSEED", "")) not in ("", "random"):
        return f"{replay}, with PYTHONHASHSEED={value}."
    return f"{replay}.\nPYTHONHASHSEED is not set; set it if your code depends on the order of a set of strings."


def _why_it_differs(first: Run, second: Run, changed: Sequence[str]) -> str:
    outcome = "passed" if second.error is None else "differed"
    lines = [f"This failure does not repeat: a second run of seed {first.seed} {outcome}."]
    pairs = zip([*first.story.lines, None], [*second.story.lines, None], strict=False)
    index = next((index for index, (one, other) in enumerate(pairs) if one != other), None)
    if index is not None:
        for name, run in (("first: ", first), ("second:", second)):
            lines.append(f"  {name} {''.join(run.story.formatted()[index : index + 1]).strip() or '(the end)'}")
    if changed:
        lines.append(f"The likely cause is state that outlives a run. These have changed: {', '.join(changed[:5])}.")
    else:
        lines.append("The likely cause is a global, a file, a late import, or a library with its own entropy.")
    lines.append("All hosts and seeds share globals and fixtures, so create fakes and caches inside the test.")
    return "\n".join(lines)
