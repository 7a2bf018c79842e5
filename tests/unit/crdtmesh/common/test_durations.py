"""Parsing durations as people write them."""

from __future__ import annotations

import pytest

from crdtmesh.common.durations import NEVER_MS, SYNC_MS, durability_ms, duration_ms


@pytest.mark.parametrize(
    ("text", "expected"),
    [("1ms", 1), ("90s", 90_000), ("1.5h", 5_400_000), ("15m", 900_000), ("7d", 604_800_000), ("60", 60_000)],
)
def test_number_with_a_unit_is_a_duration(text: str, expected: int) -> None:
    assert expected == duration_ms(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("90 seconds", 90_000),
        ("30 min", 1_800_000),
        ("1h30m", 5_400_000),
        ("1h 30m", 5_400_000),
        ("1 day 12 hours", 129_600_000),
        (" 15m\n", 900_000),
    ],
)
def test_spelled_out_durations_are_accepted(text: str, expected: int) -> None:
    assert expected == duration_ms(text)


@pytest.mark.parametrize(
    "text",
    ["", "0", "s", "-1s", "0s", "1w", "1e3s", "0.1ms", "9999999999s", "1h30", "30M", "1,5h", "5 minuets", "1h, 30m"],
)
def test_invalid_duration_is_refused_with_an_example(text: str) -> None:
    with pytest.raises(ValueError, match="such as 90s"):
        duration_ms(text)


@pytest.mark.parametrize(
    ("text", "expected"), [("sync", SYNC_MS), ("none", NEVER_MS), ("interval", 100), ("interval(2000)", 2_000)]
)
def test_a_durability_mode_has_an_interval(text: str, expected: int) -> None:
    assert expected == durability_ms(text)


@pytest.mark.parametrize("text", ["", "never", "interval()", "interval(0)", "interval(60001)", "interval(-1)", "100"])
def test_unknown_mode_is_refused_with_the_valid_modes(text: str) -> None:
    with pytest.raises(ValueError, match="expected sync, interval"):
        durability_ms(text)
