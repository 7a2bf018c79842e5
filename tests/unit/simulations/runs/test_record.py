"""The cumulative record of fresh seeds."""

from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from simulations.runs import recording
from simulations.runs.record import RECORD, as_markdown, as_sentence, rate_bound, read_record
from simulations.runs.results import Origin, ResultFile
from simulations.runs.run import RunOptions, RunResult
from tests.applications import recording as applications

ORIGIN = Origin(commit="c0ffee" * 6, sources="5", is_clean=True, options=RunOptions())
FAILING, INTERRUPTING = 3, 100
LOST = [f"no_lost_update: call 12 was acknowledged by n1 and is missing on {name}: GSet-0 add" for name in ("n2", "n3")]


def result(seed: int) -> RunResult:
    reached = Counter({"checkpoint finished": int(seed == 1)})
    return RunResult(seed=seed, failures=LOST * (seed == FAILING), faults=Counter(crash=1), reached=reached)


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    def run_seeds(seeds: list[int], *_: object, **__: object):
        for seed in seeds:
            yield result(seed)
            if seed == INTERRUPTING:
                raise KeyboardInterrupt

    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / RECORD).write_text("[]")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(recording, "ROOT", tmp_path)
    monkeypatch.setattr(recording, "origin", lambda options: ORIGIN)
    monkeypatch.setattr(recording, "run_seeds", run_seeds)
    return tmp_path


def record(seeds: str, *options: str) -> Result:
    return CliRunner().invoke(recording.record_command, ["--seeds", seeds, *options])


def bounds(root: Path) -> list[str]:
    return [line for line in as_markdown(read_record(root)).splitlines() if "confidence" in line]


@pytest.mark.parametrize(("seeds", "failures", "rate"), [(2_000, 0, 0.0015), (100, 1, 0.0466), (4, 4, 1)])
def test_bound_is_the_exact_binomial_one(seeds: int, failures: int, rate: float) -> None:
    assert rate == pytest.approx(rate_bound(seeds, failures), rel=0.01)


def test_clean_range_hides_no_earlier_failure_and_gets_no_bound(root: Path) -> None:
    assert 1 == record("1:4").exit_code
    assert 0 == record("5:10").exit_code

    sentence = as_sentence(read_record(root))
    assert sentence.startswith("For this release, 10 ")
    assert sentence.endswith("found 1 failure of the product. Still open: a failure that is not diagnosed (seed 3).")
    assert "| runs of the simulator | 10 |" in CliRunner().invoke(recording.summary_command).output
    assert [1, 0] == [each.lost for each in read_record(root)]
    [bound] = bounds(root)
    assert "seeds 1 to 4" in bound


def test_fixed_failure_is_still_counted(root: Path) -> None:
    record("1:4")
    assert 0 == CliRunner().invoke(recording.open_command, ["3", "a write is lost"]).exit_code
    assert "Still open: a write is lost (seed 3)." in as_sentence(read_record(root))
    assert 2 == CliRunner().invoke(recording.fixed_command, ["2", "a cause"]).exit_code
    assert 0 == CliRunner().invoke(recording.fixed_command, ["3", "a cause"]).exit_code
    assert "open failures | none |" in as_markdown(read_record(root))
    assert "found 1 failure of the product. None is open." in as_sentence(read_record(root))


def test_fault_of_a_checker_is_counted_apart(root: Path) -> None:
    record("1:4")
    assert 0 == CliRunner().invoke(recording.fixed_command, ["3", "a cause", "--checker"]).exit_code
    assert "found no failure of the product and 1 of a checker." in as_sentence(read_record(root))


def test_interrupted_range_is_counted_and_gets_its_bound_only_at_its_planned_end(root: Path) -> None:
    assert 3 == record("99:102").exit_code
    record("99:100")
    record("5:10")
    assert [] == bounds(root)

    assert 0 == record("99:102").exit_code
    assert [4, 6] == [each.seeds for each in read_record(root)]
    assert 1 == len(bounds(root))


def test_trial_contributes_its_markers_and_gets_no_bound(root: Path) -> None:
    record("5:10", "--trial")
    assert "checkpoint finished" in as_markdown(read_record(root))
    record("1:2", "--trial")
    assert "checkpoint finished" not in as_markdown(read_record(root))
    assert [] == bounds(root)


@pytest.mark.parametrize(
    ("changed", "reason"), [({"sources": "6"}, "1:4 are in the record"), ({"is_clean": False}, "not committed")]
)
def test_used_seeds_and_uncommitted_code_are_refused(root: Path, monkeypatch, changed: dict, reason: str) -> None:
    record("1:4")
    monkeypatch.setattr(recording, "origin", lambda options: replace(ORIGIN, **changed))
    assert reason in record("1:8").output
    assert [4] == [each.seeds for each in read_record(root)]


def test_files_of_other_machines_form_one_range(root: Path) -> None:
    for name, seeds in (("a", (5, 6)), ("b", (7, 8, 9))):
        file = ResultFile(root / name, ORIGIN)
        for seed in seeds:
            file.add(result(seed))
    assert 0 == record("5:8", "--merge", "a", "--merge", "b").exit_code
    assert [range(5, 9)] == [each.span for each in read_record(root)]


def test_generated_applications_have_their_own_seeds_total_and_bound(root: Path, monkeypatch) -> None:
    monkeypatch.setattr(applications, "ROOT", root)
    monkeypatch.setattr(applications, "origin", lambda options: ORIGIN)
    running = applications.Recording(5, planned=20)
    running.save(10, [7])
    assert [] == bounds(root)
    assert 0 == record("5:10").exit_code
    running.save(20, [7])

    assert "and 20 generated applications found 1 failure of the product." in as_sentence(read_record(root))
    assert "| runs of the simulator | 6 |\n| generated applications | 20 |" in as_markdown(read_record(root))
    assert 2 == len(bounds(root))
    with pytest.raises(ValueError, match="24:24 are in the record"):
        applications.Recording(24, planned=5)
