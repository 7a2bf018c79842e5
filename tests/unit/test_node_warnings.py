"""The check for warnings reads both log formats, and excuses only what the steps or a busy machine explain."""

import io
import logging

import pytest

from crdtmesh.observability import logs
from tests.node_warnings import ABSENT_NODE, unexcused


@pytest.fixture(params=[False, True], ids=["text", "json"])
def log_of(request, monkeypatch, caplog):
    for name in (None, "asyncio", "gossip", "grpc", "zeroconf"):
        caplog.set_level(logging.INFO, name)  # restores the levels that `configure` sets
    root = logging.getLogger()
    monkeypatch.setattr(root, "handlers", [])
    monkeypatch.setitem(logs._formats, "current", logs.current_format())

    def write(*events, level=logging.WARNING):
        stream = io.StringIO()
        stop = logs.configure("info", as_json=request.param, stream=stream)
        for name in events:
            logs.event(root, level, name, exc_info=ValueError("no paper"))
        stop()
        return stream.getvalue()

    return write


def test_warnings_and_errors_are_found_among_other_records(log_of):
    log = log_of("rights.kept", level=logging.INFO) + log_of("rights.stranded") + log_of("a.b", level=logging.ERROR)

    assert 2 == len(unexcused([log]))


def test_missed_timeout_is_excused_only_if_a_node_has_stalled(log_of):
    assert 1 == len(unexcused([log_of("member.died")]))
    assert [] == unexcused([log_of("member.died"), log_of("loop.stalled")])
    assert 1 == len(unexcused([log_of("rights.stranded", "loop.stalled")]))


def test_caused_warning_is_recognised_by_its_event_or_its_traceback(log_of):
    assert [] == unexcused([log_of("member.died")], [ABSENT_NODE])
    assert [] == unexcused([log_of("turn.failed")], ["no paper"])
