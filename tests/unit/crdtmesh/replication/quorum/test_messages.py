"""The encoding of the message that ends a catch-up response."""

import pytest

from crdtmesh.crdts.core.codec import Reader
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.options import SYSTEMS_KNOWN_MAX
from crdtmesh.replication.quorum.messages import Told, VoterStatus, _read_told, write_told


@pytest.mark.parametrize("status", VoterStatus)
@pytest.mark.parametrize("marks", [0, 267, 268, 536, 804, SYSTEMS_KNOWN_MAX + 11])
def test_count_and_status_survive_with_any_number_of_emptied_systems(marks, status):
    told = Told(7, marks, status)
    assert told == _read_told(Reader(body_of(ReplicaTable(), write_told, told), ReplicaTable()))
