"""The command `python -m simulations detection`: how many planted bugs do ordinary seeds catch in a fixed CPU time?

`mutations` gives each bug a plan that is focused on it. Nobody can focus on an unknown bug, so this command uses the
plans of fresh seeds. Use it to judge a change of those plans.
"""

import itertools
import random
import time
from typing import Final

import click

from simulations.planted.mutations import BUGS, STRIDE
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted
from simulations.runs.run import RunOptions, collect_rarely
from simulations.runs.small_plans import SIZES
from simulations.runs.workers import attempt

SAMPLE_SEED: Final = 1


def sample(count: int) -> list[Planted]:
    """Returns a fixed random sample of the bugs that a whole run can expose without a script or a second process."""
    bugs = [bug for bug in BUGS if not (bug.scenario or bug.history or bug.is_repeated)]
    bugs.sort(key=lambda bug: bug.plant.__name__)
    return random.Random(SAMPLE_SEED).sample(bugs, min(count, len(bugs)))


def seconds_to_catch(bug: Planted, options: RunOptions, *, first_seed: int, budget_s: float) -> float | None:
    """Returns the CPU seconds until a seed fails only with the bug, or None if the budget runs out first."""
    spent_s = 0.0
    for seed in itertools.count(first_seed):
        patch = Patch()
        bug.plant(patch)
        began_s = time.process_time()
        try:
            failures = attempt(seed, options).failures
        finally:
            patch.undo()
        spent_s += time.process_time() - began_s
        if spent_s > budget_s:
            break
        if failures:
            if not attempt(seed, options).failures:
                return spent_s
            click.echo(f"seed {seed} also fails without a planted bug", err=True)
    return None


@click.command(name="detection")
@click.option("--size", type=click.Choice(SIZES), default="mixed", show_default=True, help="Size of the plans.")
@click.option("--bugs", type=click.IntRange(min=1), default=20, show_default=True, help="Size of the sample.")
@click.option("--budget", type=click.FloatRange(min=0), default=20, show_default=True, help="CPU seconds for each bug.")
def detection_command(*, size: str, bugs: int, budget: float) -> None:
    """Counts the planted bugs that ordinary seeds catch in a fixed CPU time."""
    collect_rarely()
    options = RunOptions(actors=True, size=size)
    chosen = sample(bugs)
    caught = 0
    for number, bug in enumerate(chosen):
        seconds = seconds_to_catch(bug, options, first_seed=1 + STRIDE * number, budget_s=budget)
        caught += seconds is not None
        click.echo(f"{bug.plant.__name__}: {'missed' if seconds is None else f'{seconds:.1f} s'}")
    click.echo(f"{caught} of {len(chosen)} caught with {size} plans, in {budget:g} CPU seconds each")
