"""`make figures`: resuming, missing peers, and the rendered tables."""

import dataclasses
import json
import shutil

import pytest

from benchmarks.figures import __main__ as figures
from benchmarks.figures import pages, results
from benchmarks.figures.peers import Missing, Peer
from benchmarks.figures.plan import STEPS, Step
from benchmarks.measures import Sample, compare
from benchmarks.processes import ROOT

JOBS = compare(
    bench="other_systems",
    case="dramatiq_jobs",
    concurrency=64,
    base=("dramatiq", [Sample(rate=2000, cpu_us=400, p50_ms=30)]),
    subject=("crdtmesh", [Sample(rate=12345, cpu_us=800, p50_ms=7.5)]),
)
RUN = results.Run("dramatiq", "compiled", "abc", "a machine", {"dramatiq": "2.0"}, 1.0, [json.loads(JOBS.to_json())])


def block(name, runs):
    return pages.rendered(f"<!-- figures: {name} -->\nold\n<!-- end -->\n", runs)


def test_ratio_above_one_means_ahead_for_rates_and_for_times():
    table = block("queues", [RUN])

    assert "| Dramatiq | 2,000/s | 30 ms | 400 µs |" in table
    assert "| crdtmesh, compiled | 12,300/s (×6.17) | 7.5 ms (×4.00) | 800 µs (×0.50) |" in table
    assert "| crdtmesh, plain | not measured |" in table


def test_run_of_another_commit_is_named():
    runs = [RUN, dataclasses.replace(RUN, cores="plain"), dataclasses.replace(RUN, step="ttl", commit="def")]

    assert "at commit abc on a machine" in block("setup", runs)
    assert "`ttl` with compiled cores was measured at commit def." in block("setup", runs)


@pytest.mark.parametrize("page", pages.PAGES, ids=str)
def test_rendering_replaces_only_the_blocks(page):
    text = (ROOT / page).read_text()
    once = pages.rendered(text, [RUN])

    assert "400 µs" in once
    assert once == pages.rendered(once, [RUN])
    assert text.partition("<!--")[0] == once.partition("<!--")[0]
    assert text.rpartition("-->")[2] == once.rpartition("-->")[2]


def test_every_comparison_on_the_pages_has_a_step():
    works = (*pages.COUNTERS, *pages.QUEUES, *pages.UPDATES, pages.OUTAGE)

    assert {work.case for work in works} <= {case for step in STEPS for case in step.cases}


def test_old_peer_is_refused_with_its_remedy():
    with pytest.raises(Missing, match=r"is older than 9999: upgrade it"):
        Peer("pytest", "upgrade it", oldest=(9999,)).version()


def test_second_run_measures_only_what_is_missing_or_named(tmp_path, monkeypatch, capsys):
    for page in pages.PAGES:
        (tmp_path / page).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / page, tmp_path / page)
    (tmp_path / figures.RESULTS).parent.mkdir(parents=True)
    absent = Peer("no-such-server", "build it", "--version")
    steps = [Step("first", "", ()), Step("second", "", ()), Step("third", "", (), (absent,))]
    ran, commit = [], ["abc"]

    def run(step, *_):
        ran.append(step.name)
        if ran == ["first", "second"]:
            raise KeyboardInterrupt
        return RUN.lines

    for name, value in {"ROOT": tmp_path, "WORK": tmp_path, "LOG": tmp_path / "log", "STEPS": steps}.items():
        monkeypatch.setattr(figures, name, value)
    monkeypatch.setattr(figures, "_run", run)
    monkeypatch.setattr(results, "commit", lambda: commit[0])

    assert 130 == figures.main(["--cores=plain"])
    assert 1 == figures.main(["--cores=plain"])
    assert "not measured: third: no-such-server is missing: build it" in capsys.readouterr().err
    assert 0 == figures.main(["--cores=plain", "first"])
    commit[0] = "def"
    figures.main(["--cores=plain"])

    assert ["first", "second", "second", "first", "first", "second"] == ran
    assert "at commit def" in (tmp_path / pages.PAGES[0]).read_text()
