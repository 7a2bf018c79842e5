"""The command line of the benchmarks."""

from __future__ import annotations

import pytest

from benchmarks.__main__ import BENCHMARKS, load, main


def refusal(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> str:
    with pytest.raises(SystemExit) as stopped:
        main(arguments)
    assert 2 == stopped.value.code
    return capsys.readouterr().err


def test_unknown_benchmark_names_the_nearest(capsys: pytest.CaptureFixture[str]) -> None:
    assert "no benchmark 'failovr'; did you mean 'failover'?" in refusal(["failovr"], capsys)


def test_unknown_case_names_the_nearest(capsys: pytest.CaptureFixture[str]) -> None:
    assert "no case 'jion' in scale; did you mean 'join'?" in refusal(["scale", "--case", "jion"], capsys)


@pytest.mark.slow
def test_case_of_another_benchmark_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert "no case 'join' in spawn_http" in refusal(["spawn_http", "--case", "join"], capsys)


def test_no_pairs_are_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert "--pairs of at least 1 expected, got 0" in refusal(["scale", "--pairs", "0"], capsys)


@pytest.mark.slow
def test_list_names_every_benchmark_and_its_cases(capsys: pytest.CaptureFixture[str]) -> None:
    assert 0 == main(["list"])
    output = capsys.readouterr().out
    for name in BENCHMARKS:
        assert name in output
        assert ", ".join(load(name).CASES) in output


@pytest.mark.parametrize("name", BENCHMARKS)
def test_cases_of_a_benchmark_are_distinct(name: str) -> None:
    cases = load(name).CASES
    assert cases
    assert len(cases) == len(set(cases))
