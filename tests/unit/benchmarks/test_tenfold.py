"""Runs a feature of the benchmark `tenfold` at its smallest size."""

import json
import subprocess
import sys

import pytest

from benchmarks.processes import ROOT
from benchmarks.tenfold.__main__ import main


def test_pattern_without_a_match_is_refused_with_the_names(capsys):
    with pytest.raises(SystemExit):
        main(["lcoks"])
    assert "python/locks" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="it reads the CPU clocks of other processes")
def test_rows_of_the_selected_feature_have_both_costs_and_their_factor(tmp_path):
    arguments = ["commands/keys", "--size=20", "--format=json", f"--scratch={tmp_path}"]
    printed = subprocess.check_output([sys.executable, "-m", "benchmarks.tenfold", *arguments], cwd=ROOT, text=True)
    rows = [json.loads(line) for line in printed.splitlines()]
    assert ["state list", "sql"] == [row["row"] for row in rows]
    for row in rows:
        assert 10 * row["tenfold_us"] / row["usual_us"] == pytest.approx(row["factor"], abs=0.1)
