"""States that arrive as the rows of a shard transfer stay packed, but the work in them is noticed.

The source's runtime gets no tick after the transfer, so only the node that has joined can start that work.
"""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.state.packed_entry import PackedEntry
from crdtmesh.replication.state.stability import prefixes
from crdtmesh.runtime.registry.instances import _key as record_key
from crdtmesh.runtime.state.linearizable_registers import current
from tests.unit.crdtmesh.runtime.durable import test_instance_expiry as carts
from tests.unit.crdtmesh.runtime.durable import test_projection_changes as projections
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, deliver, link
from tests.unit.crdtmesh.runtime.state.test_linearizable_registers import SEAT


def transfer(source, new):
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


def test_ordinary_instance_is_not_decoded():
    shop = carts.Shop(carts.OPAQUE_KEY, 0)
    shop.change()
    new = transfer(shop.node, Node("b", is_new=True))
    assert isinstance(new.replica.peek(carts.OPAQUE_KEY), PackedEntry)
    assert isinstance(new.replica.peek(record_key(SYSTEM, "ann")), PackedEntry)


def test_embedded_outbox_call_is_relayed():
    source = carts.shop_with_stranded_call(0).node
    new = transfer(source, Node("b", is_new=True))
    assert [] == carts.relayed_calls(new)
    run(source, new, 20)
    assert 1 == len(carts.relayed_calls(new))


def test_instance_expires_at_its_deadline():
    shop = carts.Shop(carts.OPAQUE_KEY, 5)
    shop.change()
    new = transfer(shop.node, Node("b", is_new=True))
    assert carts.WHOLE == carts.parts(new, carts.OPAQUE_KEY)
    run(shop.node, new, 120)
    assert set() == carts.parts(new, carts.OPAQUE_KEY)


def test_concurrent_write_without_a_ballot_is_reproposed():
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


def test_event_reaches_a_projection_that_was_hosted_before_the_transfer():
    shop = projections.Shop(projections.agreeing(), projections.carts())
    shop.put("ann1")
    new = Node("b", is_new=True)
    host = new.connect(projections.projection("count"))
    run(shop.node, transfer(shop.node, new), 5)
    assert ["count"] == [turn.action for turn in host.take()]
