"""No step of a shard transfer to a new node does work for each entry, which would stall the event loop."""

import cProfile

import pytest

from crdtmesh.common.entry_keys import ALIASES_KEY, MESH_SYSTEM, SCHEDULE_PREFIX, SPAWNED_PREFIX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.event_writer import ANNOUNCED_PER_STEP
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Changed, ChangesDelayed, EntryKey
from crdtmesh.replication.transfer.sender import OutgoingTransfer
from crdtmesh.replication.transfer.transfer import Transfer
from tests.unit.crdtmesh.replication.mesh import Mesh

KEYS = [EntryKey("shop", f"item-{number}", "LWWRegister") for number in range(8 * ANNOUNCED_PER_STEP)]


def transferred(keys):
    """Returns a mesh in which "b" has just received the keys, of which one was overwritten meanwhile."""
    mesh = Mesh("ab", options=ReplicationOptions(shards=1))
    for key in keys:
        mesh.update("a", key, Operation("set", ("old",)))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.connect("a", "b")
    mesh.update("a", keys[0], Operation("set", ("new",)))
    mesh.settle()
    return mesh


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(("owner", "step"), [(Transfer, "_take_over"), (OutgoingTransfer, "want")])
def test_step_that_covers_the_whole_shard_calls_no_function_for_each_entry(owner, step, monkeypatch):
    original = getattr(owner, step)
    calls = []

    def counted(*arguments):
        profile = cProfile.Profile()
        profile.enable(builtins=False)  # `runcall` ignores this option of the constructor
        original(*arguments)
        profile.disable()
        calls.append(sum(each.callcount for each in profile.getstats()))

    monkeypatch.setattr(owner, step, counted)
    half = len(KEYS) // 2
    transferred(KEYS[:half])
    transferred(KEYS)
    assert calls[-1] - calls[0] < half  # each further bucket costs one call


@pytest.mark.slow
def test_each_entry_of_a_large_shard_is_announced_once_and_in_steps():
    mesh = transferred(KEYS)
    (delayed,) = mesh["b"].of(ChangesDelayed)
    assert 1 == delayed.version_of(KEYS[7])
    assert 0 == delayed.version_of(EntryKey("shop", "other", "LWWRegister"))
    assert len(mesh["b"].of(Changed)) < 2 * ANNOUNCED_PER_STEP
    for _ in range(8):
        mesh.advance(0.001)
        mesh.drain()
    assert sorted(KEYS) == sorted(change.key for change in mesh["b"].of(Changed))
    assert ["new"] + ["old"] * (len(KEYS) - 1) == [mesh.value("b", key) for key in KEYS]


@pytest.mark.slow
def test_instances_are_announced_in_steps_and_other_internal_entries_at_once():
    instances = [EntryKey(MESH_SYSTEM, SPAWNED_PREFIX + key.key, key.type_name) for key in KEYS[:1_024]]
    overwritten, row = (EntryKey(MESH_SYSTEM, name, "LWWRegister") for name in (ALIASES_KEY, "node"))
    mesh = transferred([overwritten, *instances, row])
    announced = {change.key for change in mesh["b"].of(Changed)}
    assert {overwritten, row} <= announced
    assert len(announced) < 3 * ANNOUNCED_PER_STEP
    for _ in range(4):
        mesh.advance(0.001)
        mesh.drain()
    assert set(instances) <= {change.key for change in mesh["b"].of(Changed)}


@pytest.mark.slow
def test_calls_of_clients_are_listed_at_once():
    calls = [EntryKey(MESH_SYSTEM, SCHEDULE_PREFIX + key.key, key.type_name) for key in KEYS[:300]]
    instances = [EntryKey(MESH_SYSTEM, SPAWNED_PREFIX + key.key, key.type_name) for key in KEYS[:2]]
    mesh = transferred([*instances, *calls])
    (delayed,) = mesh["b"].of(ChangesDelayed)
    assert sorted(calls) == sorted(delayed.client_calls)
