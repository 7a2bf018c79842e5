"""States that arrive as the rows of a shard transfer stay packed, but the work in them is noticed.

The source's runtime gets no tick after the transfer, so only the node that has joined can start that work.
"""

from collections import deque
from itertools import count, islice

import pytest

from crdtmesh.crdts.core.base import WHOLE
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.event_writer import ANNOUNCED_PER_STEP
from crdtmesh.replication.outputs import ROW_VERSION, EntryKey
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.replication.state.shards.stability import prefixes
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.registry.instances import _key as record_key
from crdtmesh.runtime.registry.instances import registration_key
from crdtmesh.runtime.state.linearizable_registers import current
from tests.unit.crdtmesh.runtime.durable.expiry import instance_expiry_helpers as carts
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.durable.projections import changes_helpers as projections
from tests.unit.crdtmesh.runtime.durable.projections import projections_helpers as projected
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, deliver, link
from tests.unit.crdtmesh.runtime.state.linearizable_registers_helpers import SEAT


@pytest.fixture(params=["small", pytest.param("large", marks=pytest.mark.slow)])
def transfer(request):
    """A small transfer announces all of its rows, and a large transfer only those that a component wants."""
    return join if request.param == "small" else lambda source, new: join(enlarged(source), new)


def enlarged(node):
    """Adds so many plain states and records to the shards that have any that their transfers count as large."""
    replica = node.replica
    for shard in list(replica._systems):
        if shard.system == SYSTEM:
            keys = (EntryKey(SYSTEM, f"filler{number}", OPAQUE_TYPE) for number in count())
        elif shard.entries.keys_of("FWWRegister"):
            keys = (record_key(SYSTEM, f"filler{number}") for number in count())
        else:
            continue
        for key in islice((key for key in keys if replica.shard_of(key) == shard.number), ANNOUNCED_PER_STEP):
            replica.update(key, [Operation("set", ("filler",))], ticket=None, wall_ms=node.wall_ms)
    node.flush()
    return node


def join(source, new):
    """Links an empty node, which must fetch whole shards because the source has trimmed its index."""
    for shard in source.replica._systems:
        shard.trim(prefixes(shard.applied))
        source.replica._repairer.trimmed(shard)
    link(source, new)
    for _ in range(30):
        source.advance(10)
        new.advance(10)
        deliver(source, new)
    assert new.replica._transfer.stagings.count > 0
    new.enlist(new.name)
    return new


def run(source, new, seconds):
    for _ in range(2 * seconds):
        new.advance(500)
        source.now_ns = new.now_ns
        source.wall_ms = new.wall_ms
        source.replica.tick(now_ns=new.now_ns, wall_ms=new.wall_ms)
        deliver(source, new)


def test_ordinary_instance_is_not_decoded(transfer):
    shop = carts.Shop(carts.OPAQUE_KEY, 0)
    shop.change()
    new = transfer(shop.node, Node("b", is_new=True))
    assert isinstance(new.replica.peek(carts.OPAQUE_KEY), PackedEntry)
    assert isinstance(new.replica.peek(record_key(SYSTEM, "ann")), PackedEntry)


def test_embedded_outbox_call_is_relayed(transfer):
    source = carts.shop_with_stranded_call(0).node
    new = transfer(source, Node("b", is_new=True))
    assert [] == carts.relayed_calls(new)
    run(source, new, 20)
    assert 1 == len(carts.relayed_calls(new))


def test_instance_expires_at_its_deadline(transfer):
    shop = carts.Shop(carts.OPAQUE_KEY, 5)
    shop.change()
    new = transfer(shop.node, Node("b", is_new=True))
    assert carts.WHOLE == carts.parts(new, carts.OPAQUE_KEY)
    run(shop.node, new, 120)
    assert set() == carts.parts(new, carts.OPAQUE_KEY)


def test_concurrent_write_without_a_ballot_is_reproposed(transfer):
    source = Node()
    source.reply(source.update(SEAT, "swap", "anna"))
    gone = Node("x")
    gone.replica.peer_up("a", now_ns=gone.now_ns)
    gone.replica.update(SEAT, [Operation("set", ("bert",))], ticket=None, wall_ms=gone.wall_ms)
    gone.flush()
    source.replica.peer_up("x", now_ns=source.now_ns)
    for push in gone.pushes:
        source.replica.receive(push.payload, "x", now_ns=source.now_ns, wall_ms=source.wall_ms)
    source.replica.peer_down("x", now_ns=source.now_ns)
    source.flush()
    source.pushes.clear()
    new = transfer(source, Node("b", is_new=True))
    assert "anna" == current(new.replica.read(SEAT))[0]
    run(source, new, 20)
    assert "bert" == current(new.replica.read(SEAT))[0]


def test_event_reaches_a_projection_that_was_hosted_before_the_transfer(transfer):
    shop = projected.Shop(projected.agreeing(), projected.carts())
    shop.put("ann1")
    new = Node("b", is_new=True)
    host = new.connect(projections.projection("count"))
    run(shop.node, transfer(shop.node, new), 5)
    assert ["count"] == [turn.action for turn in host.take()]


def shop_with_all_kinds_of_rows():
    """Returns a node with an embedded call, registered timers, names that two templates have taken, and counters."""
    source, other = carts.shop_with_stranded_call(0).node, Node("x")
    other.replica.peer_up("a", now_ns=other.now_ns)
    for node, template in ((source, "one"), (other, "other")):
        for name in ("bert", "carl"):
            node.replica.update(
                record_key(SYSTEM, name), [Operation("set", (template,))], ticket=None, wall_ms=node.wall_ms
            )
    other.flush()
    source.replica.peer_up("x", now_ns=source.now_ns)
    for push in other.pushes:
        source.replica.receive(push.payload, "x", now_ns=source.now_ns, wall_ms=source.wall_ms)
    source.replica.peer_down("x", now_ns=source.now_ns)
    timers = registration_key(ActorAddress(SYSTEM, "dora", "clock"))
    source.replica.update(timers, [Operation("enable")], ticket=None, wall_ms=source.wall_ms)
    for number in range(64):
        for type_name in ("PNCounter", "BoundedCounter"):
            key = EntryKey(SYSTEM, f"stock{number}", type_name)
            source.replica.update(key, [Operation("increment", (5,))], ticket=None, wall_ms=source.wall_ms)
    source.replica.take_events()  # the source repairs nothing
    source.flush()
    source.pushes.clear()
    return enlarged(source)


def work_of(runtime):
    """Returns the work that a runtime has found in its entries."""
    return {
        "stranded": len(runtime._stranded._checks),
        "timers": set(runtime._scheduler._timed._known),
        "suspects": set(runtime._repairs._suspects),
    }


@pytest.mark.slow
def test_joined_node_finds_the_same_work_as_a_restarted_node():
    new = join(shop_with_all_kinds_of_rows(), Node("b", is_new=True))
    joined = work_of(new.runtime)
    restart(new, now_ns=new.now_ns)
    for _ in range(50):  # a start searches the stored entries in steps
        new.runtime._stranded.tick(now_ns=new.now_ns)
        new.runtime._repairs.tick(now_ns=new.now_ns)
    assert work_of(new.runtime) == joined
    assert all(joined.values())


def dump(value, seen):
    """Returns the data of a runtime's components, without the replica."""
    if isinstance(value, dict):
        return [(dump(key, seen), dump(each, seen)) for key, each in value.items()]
    if isinstance(value, list | tuple | deque | set | frozenset):
        return [dump(each, seen) for each in value]
    if isinstance(value, int | float | str | bytes):
        return value
    if id(value) in seen or not type(value).__module__.startswith(("crdtmesh.runtime", "crdtmesh.common")):
        return None
    seen.add(id(value))
    names = [*getattr(value, "__dict__", ()), *getattr(value, "__slots__", ())]
    return [(name, dump(getattr(value, name, None), seen)) for name in names]


@pytest.mark.slow
@pytest.mark.stand_in
def test_rows_that_no_component_wants_would_have_changed_no_component():
    # This fails if a component handles changed entries, but has not declared them in `Runtime.wanted_rows`.
    new, skipped = Node("b", is_new=True), []

    def wanted_rows(batch):
        wanted = new.runtime.wanted_rows(batch)
        skipped.extend(EntryKey(batch.system, key.decode(), batch.type_name) for key in batch.rows if key not in wanted)
        return wanted

    new.replica.select_rows(wanted_rows)
    join(shop_with_all_kinds_of_rows(), new)
    assert {OPAQUE_TYPE, "FWWRegister", "PNCounter"} == {key.type_name for key in skipped}
    before = dump(new.runtime, set())
    for key in skipped:
        new.runtime.state_changed(key, WHOLE, ROW_VERSION)
    assert before == dump(new.runtime, set())
