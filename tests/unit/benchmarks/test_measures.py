"""Statistics of alternated samples, and the line that a benchmark prints."""

from __future__ import annotations

import json

import pytest

from benchmarks.measures import Line, Ratio, Sample, median_of, percentile


def samples(*rates: float) -> list[Sample]:
    return [Sample(rate=rate, server_cpu=10.0, p50_ms=1.0, p99_ms=2.0) for rate in rates]


def test_ratio_is_taken_within_rounds_not_between_medians() -> None:
    # The machine became ten times slower in the second round; within each round the subject was twice as fast.
    ratio = Ratio.of(samples(1000, 100, 500), samples(2000, 200, 1000))
    assert Ratio(2.0, 2.0, 2.0) == ratio


def test_ratio_reports_median_and_both_ends() -> None:
    assert Ratio(2.0, 1.0, 8.0) == Ratio.of(samples(1, 1, 1, 1, 1), samples(8, 2, 1, 3, 2))


@pytest.mark.parametrize(("base", "subject"), [((), ()), ((1.0,), (1.0, 2.0))])
def test_sides_of_different_lengths_have_no_ratio(base: tuple[float, ...], subject: tuple[float, ...]) -> None:
    with pytest.raises(ValueError, match="as many base as subject samples"):
        Ratio.of(samples(*base), samples(*subject))


@pytest.mark.parametrize("rate", [0.0, -1.0, float("nan"), float("inf")])
def test_sample_refuses_a_rate_that_no_ratio_can_be_made_of(rate: float) -> None:
    with pytest.raises(ValueError, match="rate > 0"):
        Sample(rate=rate)


def test_sample_round_trips_to_the_harness() -> None:
    sample = Sample(rate=12.5, server_cpu=None, p50_ms=0.25, p99_ms=None)
    assert sample == Sample.from_json(sample.to_json())


def test_line_without_base_says_null() -> None:
    line = Line(
        bench="convergence",
        case="write",
        base=None,
        subject="three nodes",
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=None,
        server_cpu=None,
        p50_ms=12.0,
        p99_ms=40.0,
    )
    fields = json.loads(line.to_json(is_compiled=False))
    assert fields["ratio"] is None
    assert fields["base"] is None
    assert "p50 12 ms, p99 40 ms" in line.to_text()


def test_median_ignores_what_is_missing() -> None:
    assert 2.0 == median_of([None, 1.0, 3.0])
    assert median_of([None, None]) is None


def test_percentile_of_a_short_run_is_one_of_its_values() -> None:
    assert 5.0 == percentile([5.0], 0.99)
    assert 99 == percentile(range(100), 0.99)
    assert 50 == percentile(range(100), 0.5)
