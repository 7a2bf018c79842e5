"""The fixed seeds, the programs of earlier faults, and the planted bugs."""

import pytest

from tests.applications.generator import draw
from tests.applications.planted import BUGS
from tests.applications.program import source
from tests.applications.regressions import REGRESSIONS
from tests.applications.simulation import judge

pytestmark = pytest.mark.slow

SEEDS = sorted({*range(1, 6), *[bug.seed for bug in BUGS]})


class FaultIsOpen(Exception):
    """A program has violated the rule for which it is listed."""


@pytest.mark.parametrize("seed", SEEDS)
def test_generated_application_violates_no_rule(seed):
    application = draw(seed)
    violations, history = judge(application)

    assert [] == violations, f"{source(application)}\n{history.story()}"
    assert history.is_complete


@pytest.mark.parametrize(
    "regression",
    [
        pytest.param(each, id=each.name, marks=pytest.mark.xfail(each.is_open, reason="open", raises=FaultIsOpen))
        for each in REGRESSIONS
    ],
)
def test_program_of_a_fault_violates_no_rule(regression):
    violations, history = judge(regression.application)
    if regression.rule in {violation.rule for violation in violations}:
        raise FaultIsOpen(f"{violations}\n{history.story()}")

    assert [] == violations, history.story()


@pytest.mark.stand_in
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.plant.__name__)
def test_fixed_seed_catches_a_planted_bug(bug):
    with bug.plant():
        violations, _ = judge(draw(bug.seed))

    assert bug.rule in {violation.rule for violation in violations}
