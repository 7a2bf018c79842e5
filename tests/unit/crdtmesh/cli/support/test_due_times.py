"""`--at` and `--delay` as people type them."""

import time
from datetime import UTC, datetime

import pytest

from crdtmesh.cli.support.due_times import parse_due
from crdtmesh.errors import ConfigError


@pytest.fixture(autouse=True)
def _berlin():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    "text",
    [
        "2090-12-31T18:00",
        " 2090-12-31 18:00\r",
        "2090-12-31t17:00z",
        "2090-12-31 17:00:00 UTC",
        "2090-12-31 17:00 GMT",
        "2090-12-31 19:00:00 +0200",
    ],
)
def test_spellings_of_one_time_give_that_time_without_a_warning(text, capsys):
    assert (datetime(2090, 12, 31, 17, tzinfo=UTC), None) == parse_due(text, None)
    assert "" == capsys.readouterr().err


@pytest.mark.parametrize("text", ["", "18:00", "tomorrow", "1901011200123", "0001-01-01"])
def test_invalid_time_is_refused_with_an_example(text):
    with pytest.raises(ConfigError, match="--at: expected a time such as 2030-12-31T18:00"):
        parse_due(text, None)


def test_time_in_the_past_gets_a_warning(capsys):
    parse_due("2020-01-01", None)
    assert "2020-01-01 00:00:00+01:00 is in the past" in capsys.readouterr().err


def test_time_that_the_clocks_skip_moves_forward_with_a_warning(capsys):
    assert datetime(2090, 3, 26, 1, 30, tzinfo=UTC) == parse_due("2090-03-26T02:30", None)[0]
    assert "using 2090-03-26 03:30:00+02:00" in capsys.readouterr().err


@pytest.mark.parametrize(("text", "expected"), [("0", 0), ("0s", 0), ("0.0", 0), ("0.5s", 0.5), ("366d", 31_622_400)])
def test_delay_is_from_zero_to_a_year(text, expected):
    assert (None, expected) == parse_due(None, text)


@pytest.mark.parametrize(("at", "delay", "message"), [(None, "367d", "use --at"), ("2090-01-01", "1h", "exclude")])
def test_refusal_names_the_options(at, delay, message):
    with pytest.raises(ConfigError, match=message):
        parse_due(at, delay)
