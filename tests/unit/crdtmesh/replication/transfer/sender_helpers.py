"""What `test_sender` shares with other tests."""

from __future__ import annotations

import pytest

from crdtmesh.replication import messages
from crdtmesh.replication.outputs import EntryKey, SendTo
from tests.unit.crdtmesh.replication.mesh import Mesh, kind_of

KEYS = [EntryKey("shop", f"key{number:03}", "ORSet") for number in range(200)]


def step(mesh: Mesh, *, lost: frozenset[messages.Kind] = frozenset()) -> list[messages.Kind]:
    """Delivers the messages in flight, except the `lost` kinds, and returns all their kinds in order."""
    kinds = []
    for name in list(mesh.nodes):
        mesh[name].sync()
        for message in mesh.take_sent(name):
            kinds.append(kind_of(message))
            if kinds[-1] not in lost:
                mesh.deliver(name, message)
    return kinds


def until(mesh: Mesh, kind: messages.Kind) -> SendTo:
    """Delivers messages until one of this kind is sent, and returns it undelivered. Later messages stay queued."""
    for _ in range(100):
        for name in list(mesh.nodes):
            mesh[name].sync()
            sent = mesh.take_sent(name)
            for at, message in enumerate(sent):
                if kind_of(message) is kind:
                    mesh[name].sent = sent[at + 1 :]
                    return message
                mesh.deliver(name, message)
        mesh.advance(0.1)
    pytest.fail(f"no {kind.name} was sent")
