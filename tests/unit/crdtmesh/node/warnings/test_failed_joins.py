"""The warnings of a node that finds no peers."""

import pytest

from crdtmesh.node.warnings.failed_joins import LOGGED_AFTER_S, FailedJoins


def test_rejected_node_reports_where_and_why_and_logs_it_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    contacts = FailedJoins()
    assert [] == contacts.shown(now_s=0.0), "a node without failed joins has no warning"
    for second in range(int(LOGGED_AFTER_S) + 20):
        contacts.finished("192.0.2.1:7946", "Connection refused", is_alone=True, now_s=second)
        (text,) = contacts.shown(now_s=second)
        assert "192.0.2.1:7946 (Connection refused)" in text
        assert (second >= LOGGED_AFTER_S) is ("discovery.unanswered" in caplog.text)
    assert 1 == caplog.text.count("discovery.unanswered")

    contacts.finished("192.0.2.1:7946", None, is_alone=False, now_s=50.0)
    assert [] == contacts.shown(now_s=50.0)


def test_one_missing_member_among_others_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    contacts = FailedJoins()
    for second in range(int(LOGGED_AFTER_S) + 20):
        contacts.finished("192.0.2.1:7946", "Connection refused", is_alone=False, now_s=second)
    assert "" == caplog.text
