"""What `test_linearizable_registers` shares with other tests."""

from crdtmesh.replication.outputs import EntryKey
from tests.unit.crdtmesh.runtime.mesh import SYSTEM

SEAT = EntryKey(SYSTEM, "seat", "LWWRegister")
