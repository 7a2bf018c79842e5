"""The level at which a closed link is logged."""

import logging
from types import SimpleNamespace

import pytest

from crdtmesh.links.errors import CloseReason
from crdtmesh.links.link_log import LinkLog
from crdtmesh.links.states import Closed


@pytest.mark.stand_in
@pytest.mark.parametrize(
    ("reason", "level"),
    [
        *((reason, "INFO") for reason in ("idle_timeout", "drain_timeout", "unexpected_peer")),
        *((reason, "WARNING") for reason in ("identity_unproven", "cluster", "malformed", "handshake_timeout")),
    ],
)
def test_closed_link_warns_unless_its_peer_was_only_absent(reason, level, caplog):
    caplog.set_level(logging.INFO, "crdtmesh")
    connection = SimpleNamespace(peer_name="n2", peer_host="192.0.2.2")
    LinkLog().closed(connection, Closed(CloseReason(reason), "", was_up=True, by_peer=False))
    assert [level] == [record.levelname for record in caplog.records]
