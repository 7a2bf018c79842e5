"""Log lines have a priority only on the stream that systemd has connected to its journal."""

import logging
import os

import pytest

from crdtmesh.observability import journal, logs


def logged(tmp_path, monkeypatch, *, journal_name, as_json=False):
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    level = logging.getLogger().level
    with (tmp_path / "log").open("w") as stream:
        (tmp_path / journal_name).touch()
        found = (tmp_path / journal_name).stat()
        monkeypatch.setenv("JOURNAL_STREAM", f"{found.st_dev}:{found.st_ino}")
        stop = logs.configure("info", as_json=as_json, stream=stream)
        logs.event(logging.getLogger("test"), logging.INFO, "started")
        logs.event(logging.getLogger("test"), logging.WARNING, "slow")
        logs.event(logging.getLogger("test"), logging.ERROR, "failed", exc_info=ValueError("first\n<0>second"))
        stop()
    logs.configure(logging.getLevelName(level))()
    return (tmp_path / "log").read_text().splitlines()


@pytest.mark.parametrize(("as_json", "error_lines"), [(False, 3), (True, 1)])
def test_each_line_on_the_journals_stream_has_its_priority(tmp_path, monkeypatch, as_json, error_lines):
    lines = logged(tmp_path, monkeypatch, journal_name="log", as_json=as_json)

    assert ["<6>", "<4>", *["<3>"] * error_lines] == [line[:3] for line in lines]


def test_redirected_log_has_no_priorities_although_the_variable_is_inherited(tmp_path, monkeypatch):
    lines = logged(tmp_path, monkeypatch, journal_name="other")

    assert 5 == len(lines)
    assert [] == [line for line in lines if line.startswith("<")]


def test_closed_stream_is_not_the_journal():
    with open(os.devnull, "w") as stream:
        pass

    assert "error: no" == journal.as_error("error: no", stream)
