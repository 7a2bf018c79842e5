"""The fixed seeds, the programs of earlier faults, and the planted bugs."""

from pathlib import Path

import pytest

from tests.applications.generator import draw
from tests.applications.planted import BUGS
from tests.applications.program import from_source, source
from tests.applications.regressions import REGRESSIONS
from tests.applications.simulation import judge

pytestmark = pytest.mark.slow

DRAWN = {f"seed-{seed}": draw(seed) for seed in range(1, 6)}
PINNED = {f"pinned-{file.stem}": from_source(file.read_text()) for file in Path(__file__).parent.glob("pinned/*.txt")}
APPLICATIONS = DRAWN | PINNED


@pytest.mark.sampled(3)
@pytest.mark.parametrize("name", sorted(APPLICATIONS))
def test_generated_application_violates_no_rule(name):
    application = APPLICATIONS[name]
    violations, history = judge(application)

    assert [] == violations, f"{source(application)}\n{history.story()}"
    assert history.is_complete


@pytest.mark.sampled(3)
@pytest.mark.parametrize("regression", REGRESSIONS, ids=lambda each: each.name)
def test_program_of_a_fault_violates_its_rule_only_while_the_fault_is_open(regression):
    violations, history = judge(regression.application)

    if regression.is_open:
        assert regression.rule in {violation.rule for violation in violations}, history.story()
    else:
        assert [] == violations, history.story()


@pytest.mark.sampled(1)
@pytest.mark.stand_in
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.plant.__name__)
def test_program_of_a_fault_catches_its_planted_bug(bug):
    (regression,) = [each for each in REGRESSIONS if each.name == bug.regression]
    with bug.plant():
        violations, history = judge(regression.application)

    assert regression.rule in {violation.rule for violation in violations}, history.story()
