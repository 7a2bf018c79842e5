"""`make figures`: resuming, missing peers, and the rendered tables."""

import dataclasses
import shutil

import pytest

from benchmarks.figures import __main__ as figures
from benchmarks.figures import pages, results
from benchmarks.figures.plan import STEPS, Step
from benchmarks.figures.reading_tables import READING_TABLES
from benchmarks.peers import Missing, Peer
from benchmarks.processes import ROOT
from tests.unit.benchmarks.figures_helpers import RUN


def block(name, runs):
    return pages.rendered(f"<!-- figures: {name} -->\nold\n<!-- end -->\n", runs)


def test_ratio_follows_from_the_printed_figures_and_is_above_one_if_ahead():
    table = block("queues", [RUN])

    assert "| Jobs | Dramatiq | 12,300 vs 2,000 (×6.15) | 800 vs 400 (×0.50) | 7.5 vs 30 (×4.00) |" in table
    assert "| Durable messages |  | not measured |" in table


def run_of(case, *lines, **changes):
    return dataclasses.replace(RUN, **changes, lines=[RUN.lines[0] | {"case": case} | line for line in lines])


def test_compiled_cores_are_shown_beside_the_peer_of_their_own_run():
    compiled = run_of("dramatiq_jobs", {"base_rate": 1000, "subject_rate": 500}, cores="compiled")

    assert "| Jobs, compiled cores | Dramatiq | 500 vs 1,000 (×0.50) |" in block("queues", [RUN, compiled])


@pytest.mark.parametrize(
    ("name", "step", "case"), [("queues", "jobs", "dramatiq_jobs"), ("sizing", "volume", "orders")]
)
def test_table_without_plain_cores_says_so(name, step, case):
    compiled, plain = (run_of(case, {"subject": "memory"}, step=step, cores=cores) for cores in ("compiled", "plain"))

    assert "12,300" in block(name, [compiled])
    assert "This table has compiled cores." in block(name, [compiled])
    assert "This table" not in block(name, [compiled, plain])


def test_new_run_replaces_the_runs_of_its_step_from_another_commit(tmp_path):
    compiled, other_step = dataclasses.replace(RUN, cores="compiled"), dataclasses.replace(RUN, step="ttl")
    newer = [dataclasses.replace(run, commit="def") for run in (RUN, compiled)]
    for run in (compiled, other_step, newer[0]):
        results.store(tmp_path / "runs", run)
    assert [other_step, newer[0]] == results.load(tmp_path / "runs")

    results.store(tmp_path / "runs", newer[1])
    assert [other_step, *newer] == results.load(tmp_path / "runs")


@pytest.mark.parametrize(
    ("rate", "verdict"), [(24600, "behind by a factor of 2.0"), (12000, "level"), (4100, "ahead by a factor of 3.0")]
)
def test_summary_shows_the_run_with_plain_cores_and_says_who_is_ahead(rate, verdict):
    runs = [
        run_of("dramatiq_jobs", {"subject_rate": 2200}, cores="compiled"),
        run_of("dramatiq_jobs", {"base_rate": rate, "base_range": [10, 30000], "subject_range": [900, 13000]}),
    ]

    assert f"| 12,300/s (900 to 13,000) | Dramatiq: {rate:,}/s (10 to 30,000) | {verdict} |" in block("summary", runs)
    assert "64 in flight | not measured |" in block("summary", runs[:1])


def test_operation_that_is_published_beside_pekko_shows_its_figures_too():
    assert "| Increments | Dramatiq | 12,300 vs 2,000 (×6.15) |" in block("throughput", [run_of("increments", {})])


def test_sizing_table_shows_a_million_orders_beside_redis():
    memory = {"subject": "memory", "subject_rate": 1200}
    run = run_of("orders", memory, memory | {"case": "redis_orders", "subject_rate": 600})
    runs = [dataclasses.replace(run, step="large_volume")]

    assert "| Resident memory, MB |  |  |  |  | 1,200 | 600 |" in block("sizing", runs)


def test_stream_table_shows_each_system_in_its_own_column():
    lines = [
        {"subject": f"{name}: disk of a node", "subject_rate": mb} for name, mb in (("nats", 80), ("crdtmesh", 12))
    ]
    runs = [dataclasses.replace(run_of("bulk", *lines), step="streams")]

    assert "| Disk, MB | 12 |  | 80 |  |" in block("bulk_appends", runs)


def test_large_state_is_shown_as_a_multiple_of_the_small_one():
    run = run_of("set", {"subject_rate": 1000}, {"concurrency": 1, "p50_ms": 3, "base_p50_ms": 2}, step="large_states")

    assert "| `ORSet` | 1,000 vs 2,000 (×0.50) | 3 vs 2 (×1.50) |" in block("large_states", [run])


def test_run_of_another_commit_is_named():
    runs = [RUN, dataclasses.replace(RUN, cores="compiled"), dataclasses.replace(RUN, step="ttl", commit="def")]

    assert "at commit abc on a machine" in block("setup", runs)
    assert "Measured at commit def instead: `ttl`." in block("setup", runs)


@pytest.mark.parametrize("page", pages.PAGES, ids=str)
def test_rendering_replaces_only_the_blocks(page):
    runs = [RUN, dataclasses.replace(RUN, cores="compiled")]
    text = (ROOT / page).read_text()
    once = pages.rendered(text, runs)

    assert "12,300" in once
    assert once == pages.rendered(once, runs)
    assert text.partition("<!--")[0] == once.partition("<!--")[0]
    assert text.rpartition("-->")[2] == once.rpartition("-->")[2]


def test_every_comparison_on_the_pages_has_a_step():
    cases = {case for table in pages.TABLES.values() for case in table.titles}

    assert cases <= {case for step in STEPS for case in step.cases}


def test_every_column_of_readings_has_a_step():
    columns = {(column.step, column.case) for table in READING_TABLES.values() for column in table.columns.values()}

    assert columns <= {(step.name, case) for step in STEPS for case in ("", *step.cases)}


def test_old_peer_is_refused_with_its_remedy():
    with pytest.raises(Missing, match=r"is older than 9999: upgrade it"):
        Peer("pytest", "upgrade it", oldest=(9999,)).version()


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    for page in pages.PAGES:
        (tmp_path / page).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / page, tmp_path / page)
    (tmp_path / figures.RESULTS).parent.mkdir(parents=True)
    for name, value in {"ROOT": tmp_path, "WORK": tmp_path, "LOG": tmp_path / "log"}.items():
        monkeypatch.setattr(figures, name, value)
    monkeypatch.setattr(figures, "_compare_with_pekko", lambda *_: [])
    return tmp_path


def test_failed_step_does_not_stop_the_others(checkout, monkeypatch):
    def run(step, *_):
        if step.name == "first":
            raise figures.StepFailed("stopped after 180 s")
        return RUN.lines

    monkeypatch.setattr(figures, "STEPS", [Step("first", "", ()), Step("second", "", ())])
    monkeypatch.setattr(figures, "_run", run)

    assert 1 == figures.main(["--cores=plain"])
    assert ["second"] == [run.step for run in results.load(checkout / figures.RESULTS)]
    assert "12,300 vs 2,000" in (checkout / pages.PAGES[0]).read_text()


def test_second_run_measures_only_what_is_missing_or_named(checkout, monkeypatch, capsys):
    absent = Peer("no-such-server", "build it", "--version")
    steps = [Step("first", "", ()), Step("second", "", ()), Step("third", "", (), (absent,))]
    ran, commit = [], ["abc"]

    def run(step, *_):
        ran.append(step.name)
        if ran == ["first", "second"]:
            raise KeyboardInterrupt
        return RUN.lines

    monkeypatch.setattr(figures, "STEPS", steps)
    monkeypatch.setattr(figures, "_run", run)
    monkeypatch.setattr(results, "commit", lambda: commit[0])

    assert 130 == figures.main(["--cores=plain"])
    assert 1 == figures.main(["--cores=plain"])
    assert "not measured: third: no-such-server is missing: build it" in capsys.readouterr().err
    assert 0 == figures.main(["--cores=plain", "first"])
    commit[0] = "def"
    figures.main(["--cores=plain"])

    assert ["first", "second", "second", "first", "first", "second"] == ran
    assert "at commit def" in (checkout / pages.PAGES[0]).read_text()
