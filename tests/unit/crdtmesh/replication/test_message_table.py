"""The message table has one row per kind of message, with its decoder and its handler."""

from __future__ import annotations

from crdtmesh.replication import replay
from crdtmesh.replication.messages import Kind, header
from crdtmesh.replication.outputs import Rejected, SendTo
from crdtmesh.replication.push.fragments import WHOLE
from crdtmesh.replication.receiver import FORMS
from tests.unit.crdtmesh.replication.mesh import Mesh, connected


def test_every_message_kind_has_a_decoder_and_a_handler() -> None:
    replica = Mesh("a")["a"].replica
    assert set(Kind) - {Kind.PUSH_RESET} == set(FORMS), "PUSH_RESET has no body"
    assert set(Kind) - {Kind.TAKEOVER} == set(replica._receiver._handlers), "TAKEOVER occurs only in the log"


def test_log_rows_use_the_same_decoders_as_peer_messages() -> None:
    assert replay.FORMS.items() <= FORMS.items()


def test_log_only_message_from_a_peer_is_rejected_by_name() -> None:
    mesh = connected("ab")
    mesh.deliver("a", SendTo("b", WHOLE + header(Kind.TAKEOVER, mesh.options.shards, "shop")))
    mesh["b"].flush()
    assert [("undecodable", "TAKEOVER is not a valid message between peers")] == [
        (event.reason, event.detail) for event in mesh["b"].of(Rejected)
    ]
