"""The pure parts of the comparison with Pekko: its checks, its stored rounds and its table."""

import asyncio
import contextlib
from unittest.mock import AsyncMock

import pytest

from benchmarks import peers
from benchmarks.beside_pekko import __main__ as command
from benchmarks.beside_pekko import rounds, runner
from benchmarks.beside_pekko.ledger import Ledger
from benchmarks.beside_pekko.node import Call, Load, Sighting
from benchmarks.beside_pekko.rounds import Round, Series
from benchmarks.beside_pekko.rows import QUICK, ROWS, Row, delays_ms, is_level
from benchmarks.beside_pekko.settings import EARLIER, OURS, PEKKO_DEFAULT, PEKKO_TUNED, Setting
from benchmarks.figures import pages, pekko_table
from tests.unit.benchmarks.figures_helpers import RUN

SERIES = Series(OURS, "join", "abc", "a machine")


def series_of(setting, row, *values, code="1.0"):
    fields = [figure.field for figure in pekko_table.FIGURES if figure.row == row]
    figures = [None if value is None else dict.fromkeys(fields, value) for value in values]
    return [Round(Series(setting, row, code, "a machine"), at, each) for at, each in enumerate(figures, 1)]


def block(name, *series):
    stored = [each for one in series for each in one]
    return pages.rendered(f"<!-- figures: {name} -->\n<!-- end -->\n", [RUN], stored)


def test_ledger_adds_whole_and_partial_rotations_of_several_loads():
    ledger = Ledger()
    ledger.record(Load("k", keys=2, amount=1), 5)
    ledger.record(Load("k", keys=3, amount=100), 3)

    assert [3 * 1 + 100, 2 * 2 + 101, 102] == ledger.values("k")
    assert [] == ledger.values("other")


@pytest.mark.parametrize(
    ("rates", "expected"),
    [([9] * 9, False), ([9] * 10, True), (list(range(1, 11)), False), ([1, *[9] * 8, 20, 8], True)],
)
def test_rate_is_level_once_its_median_has_stopped_rising(rates, expected):
    assert expected == is_level(rates)


def test_write_is_visible_when_the_slower_watch_shows_it_or_a_later_write():
    writes = [Call(0, 1), Call(10_000_000, 10_000_001)]
    each_write = [Sighting(1, 2_000_000), Sighting(2, 19_000_000)]
    only_the_last = [Sighting(2, 12_000_000)]

    assert [9, 12] == delays_ms(writes, [each_write, only_the_last])


def test_series_resumes_after_its_stored_rounds_unless_the_code_has_changed(tmp_path):
    path, changed = tmp_path / "rounds.jsonl", Series(OURS, "join", "def", "a machine")
    rounds.store(path, Round(SERIES, 1, {"time_s": 1}))

    assert [2, 3] == list(rounds.missing(rounds.load(path), SERIES, 3))
    assert [1, 2, 3] == list(rounds.missing(rounds.load(path), changed, 3))


def test_round_that_reached_the_limit_is_not_repeated():
    assert not rounds.missing([Round(SERIES, 1, None)], SERIES, 3)


async def test_round_that_reaches_the_limit_ends_its_series_and_its_cluster(tmp_path, monkeypatch):
    path, clusters = tmp_path / "rounds.jsonl", []
    endless = Series(OURS, "restart", "abc", "a machine")

    def running(*_, **__):
        clusters.append(AsyncMock())
        return contextlib.nullcontext(clusters[-1])

    rows = {"restart": Row(lambda *_: asyncio.Event().wait()), "join": Row(AsyncMock(return_value={"time_s": 1}))}
    monkeypatch.setattr(runner, "ROWS", rows)
    monkeypatch.setattr(runner, "running", running)
    monkeypatch.setattr(rounds, "LIMIT_S", 0)

    due = {endless: range(1, 4), SERIES: range(1, 3)}
    await runner.Runner(Setting(OURS, tmp_path), QUICK, scratch=tmp_path, path=path).run(due)

    assert [None, {"time_s": 1}, {"time_s": 1}] == [each.figures for each in rounds.load(path)]
    assert 2 == len(clusters)


def test_first_round_replaces_only_its_own_series(tmp_path):
    path, other, new = tmp_path / "rounds.jsonl", series_of(OURS, "restart", 1), series_of(OURS, "join", 3, code="new")
    for each in (*series_of(OURS, "join", 1, 2), *other, *new):
        rounds.store(path, each)

    assert [*other, *new] == rounds.load(path)


def test_table_shows_medians_and_the_better_setting_of_pekko():
    table = block(
        "pekko",
        series_of(EARLIER, "join", 4, 5, 9, code="0.9.0"),
        series_of(OURS, "join", 2, 1, 9),
        series_of(PEKKO_TUNED, "join", 6, 6, 6),
        series_of(PEKKO_DEFAULT, "join", 50),
        series_of(OURS, "durable_64", 100, 100, 100),
        series_of(PEKKO_TUNED, "durable_64", 200, 200, 200),
        series_of(PEKKO_DEFAULT, "durable_64", 400),
    )

    assert "| Measurement | crdtmesh 0.9.0 | crdtmesh | Pekko | Ratio |" in table
    assert "counters, s | 5 | 2 | 6 (tuned) | ×3 |" in table
    assert "in flight | not measured | 100 | 400 (default, one round) | ×0.25 |" in table


@pytest.mark.parametrize(
    ("ours", "theirs", "cells"),
    [
        ((2, 2, 2), (None,), "2 | unfinished | "),
        ((2, 2, 2), (60, None), "2 | 60 (default, one round) | ×30"),
        ((2, None), (60, None), "unfinished | 60 (default, one round) | "),
    ],
)
def test_round_that_reached_the_limit_is_published_and_never_favours_crdtmesh(ours, theirs, cells):
    table = block("pekko", series_of(OURS, "join", *ours), series_of(PEKKO_DEFAULT, "join", *theirs))

    assert f"counters, s | {cells} |" in table
    assert 'default settings, a round of "A join with 100,000 counters" did not finish.' in table


def test_readme_shows_the_merge_once_both_systems_have_a_result():
    ours, theirs = series_of(OURS, "merge_few", 1.5, 1, 4), series_of(PEKKO_TUNED, "merge_few", 8, 3, 2)

    assert "Pekko" not in block("summary", ours)
    assert "| 1.5 s (1 to 4) | Pekko: 3 s (2 to 8) | ahead by a factor of 2.0 |" in block("summary", ours, theirs)


def test_every_row_is_published():
    assert set(ROWS) == {figure.row for figure in pekko_table.FIGURES}


@pytest.mark.parametrize(
    ("absent", "message"),
    [("java", "java is missing: install a JDK"), ("mvn", "mvn is missing: install Maven"), ("", "run this as root")],
)
def test_missing_program_or_permission_is_reported_with_its_remedy(absent, message, monkeypatch, capsys):
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")  # restores what the command removes
    monkeypatch.setattr(peers.Peer, "_installed", lambda peer: None if peer.name == absent else "99")
    monkeypatch.setattr(command.offline, "PREFIX", ("false",))

    assert 1 == command.main(["--again", "--systems", PEKKO_TUNED])
    assert message in capsys.readouterr().err
