"""The decorator that makes a pytest test of a simulated scenario, and the report of a failure."""

import functools
import inspect
import os
import sys
import textwrap
import types
import warnings
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Final

from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.cluster import checked_systems
from crdtmesh.testing.cluster.deployment import config_of
from crdtmesh.testing.cluster.errors import Endless, NotSimulated
from crdtmesh.testing.cluster.outside import Outside
from crdtmesh.testing.cluster.runs import Run, play, shrink, simulating
from crdtmesh.testing.cluster.story import without_addresses
from crdtmesh.testing.counterexample import Counterexample

SEEDS: Final = 50
"""The default number of seeds. Some realistic mistakes fail only one seed in ten."""

_COUNT_MAX: Final = 15


def simulated(
    *systems: System, count: int = 3, seeds: int | Iterable[int] = SEEDS, **settings: Any
) -> Callable[[Callable[..., Awaitable[object]]], Callable[..., None]]:
    """Makes a test that runs an application on a cluster of production nodes in virtual time, once for each seed.

        @simulated(system)
        async def test_order_is_paid(cluster):
            async with cluster.faults():
                await place_orders(cluster.client())
            assert await cluster.dead_letters() == []

    The first parameter gets a `SimulatedCluster`, and the others are fixtures, which all seeds share. The result is a
    synchronous test, and needs no plugin. It warns if no handler ran, or if `cluster.faults` hit nothing.

    Args:
        systems: what the host beside each node runs.
        count: the number of nodes.
        seeds: how many seeds to run, from 0, or the seeds themselves, such as `[17]` or `range(50, 500)`. A seed
            repeats only with the same application and the same release of crdtmesh.
        settings: node settings that do not concern addresses, files or security, such as `voters_max` or `ttl`.

    Raises:
        Counterexample: from the test, if a seed fails. It has the story of that seed with as few faults as possible.
        ConfigError: a setting is unknown or not simulated.
    """
    checked_systems(systems)
    if "seed" in settings:
        raise TypeError(f"to run one seed, pass seeds=[{settings['seed']!r}]")
    config_of(settings)
    if not (isinstance(count, int) and 1 <= count <= _COUNT_MAX):
        raise ValueError(f"count: expected 1 to {_COUNT_MAX} nodes, got {count!r:.64}")
    numbers = list(range(seeds) if isinstance(seeds, int) else seeds if isinstance(seeds, Iterable) else ())
    if not numbers or not all(isinstance(seed, int) for seed in numbers):
        raise ValueError(f"seeds: expected a positive number, or integers such as [17], got {seeds!r:.64}")

    def decorate(test: Callable[..., Awaitable[object]]) -> Callable[..., None]:
        signature = inspect.signature(test)
        names = [name for name in signature.parameters if name != "self"]
        if not (names and inspect.iscoroutinefunction(test)):
            raise TypeError(f"expected `async def {test.__name__}(cluster, ...)` under @simulated")
        parameter = "cluster" if "cluster" in names else names[0]
        outer = signature.replace(parameters=[each for each in signature.parameters.values() if each.name != parameter])

        @functools.wraps(test)
        def run_seeds(*arguments: Any, **named: Any) -> None:
            __tracebackhide__ = True
            fixtures = outer.bind(*arguments, **named).arguments

            def replay(seed: int, faults: Collection[int] | None = None) -> Run:
                scenario = lambda cluster: test(**{parameter: cluster}, **fixtures)  # noqa: E731
                return play(scenario, systems, seed, count=count, faults=faults, settings=settings)

            _search(replay, numbers, functools.partial(_shared_state, test, systems, fixtures))

        # The function is `scenario` and not `__wrapped__`, or plugins could take the test for a coroutine function.
        del vars(run_seeds)["__wrapped__"]
        vars(run_seeds).update(__signature__=outer, scenario=test)
        return run_seeds

    return decorate


def _search(replay: Callable[..., Run], seeds: Sequence[int], shared_state: Callable[[], dict[str, str]]) -> None:
    __tracebackhide__ = True
    before = shared_state()
    wants_faults = has_faults = has_run_code = False
    with simulating():
        for seed in seeds:
            run = replay(seed)
            if run.error is not None:
                raise _report(run, replay, lambda: _changed(before, shared_state()))
            wants_faults |= run.wants_faults
            has_faults |= bool(run.faults)
            has_run_code |= run.has_run_code
    if not has_run_code:
        warnings.warn("no handler or program ran in any seed, so the test checked none of your code", stacklevel=2)
    if wants_faults and not has_faults:
        message = "no fault hit anything in any seed; make the calls inside `async with cluster.faults()`"
        warnings.warn(f"{message}, await their work there, or run more seeds", stacklevel=2)


def _report(run: Run, replay: Callable[..., Run], changed: Callable[[], list[str]]) -> AssertionError:
    """Repeats and shrinks a failed run, and returns the exception that describes it."""
    if isinstance(run.error, NotSimulated):
        failure = AssertionError("\n".join([str(run.error), *run.error.__notes__]))
        return failure.with_traceback(run.error.__traceback__)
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
    error = f"{type(run.error).__name__}: {run.error}".removesuffix(": ")
    failure = Counterexample(run.story.text(), f"seed {run.seed} fails:\n\n{story}\n\n{error}\n\n{advice}", run.seed)
    failure.__cause__ = run.error
    return failure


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


def _shared_state(test: Callable[..., Any], systems: Sequence[System], fixtures: Mapping[str, Any]) -> dict[str, str]:
    """Returns a fingerprint of each fixture, and of each global in the modules of the test and its actors."""
    owners = [test, *(actor.actor_class for system in systems for actor in system.actors.values())]
    values = {f"the fixture {name}": value for name, value in fixtures.items()}
    for module in dict.fromkeys(owner.__module__ for owner in owners):
        names = getattr(sys.modules.get(module), "__dict__", {})
        values |= {f"{module}.{name}": value for name, value in names.items() if not name.startswith(("__", "@"))}
    return {name: _fingerprint(value) for name, value in values.items() if not isinstance(value, Outside)}


def _fingerprint(value: Any) -> str:
    try:
        if hasattr(value, "cache_info"):
            return repr(value.cache_info())
        if isinstance(value, types.ModuleType | type) or inspect.isroutine(value):
            return ""
        return without_addresses(repr((value, getattr(value, "__dict__", None))))
    except Exception:  # a user's object may fail in any way, and this is only a hint
        return ""


def _changed(before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    return [name for name, fingerprint in after.items() if before.get(name, fingerprint) != fingerprint]
