"""The level at which a rejected packet is logged."""

import logging

import pytest

from gossip.errors import RejectReason
from gossip.outputs import PacketRejected
from gossip.recorder import Recorder


@pytest.mark.parametrize(
    ("reason", "level"),
    [
        *((reason, "INFO") for reason in ("unknown_target", "wrong_name", "stream_timeout")),
        *((reason, "WARNING") for reason in ("decryption", "label", "malformed")),
    ],
)
def test_rejection_warns_unless_a_restart_or_power_cut_causes_it(reason, level, caplog):
    caplog.set_level(logging.INFO, "gossip")
    Recorder(None).record(PacketRejected(RejectReason(reason), None, ""), local_health=0)
    assert [level] == [record.levelname for record in caplog.records]
