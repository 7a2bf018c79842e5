"""Namesakes whose record has lost, in the data of an earlier version and in a restore."""

from unittest import mock

import pytest

from crdtmesh.common.entry_keys import RecordKind
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, declared_as, state_key
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.expiry.repairs import InstanceRepairs
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, definition, link_voters, run

ORDER = ActorAddress(SYSTEM, "42", "order")
INVOICE = ActorAddress(SYSTEM, "42", "invoice")
BARE = ActorAddress(SYSTEM, "42")


def connect(node, type_name=None):
    options = {"kind": Kind.UNNAMED, "timers": (("echo", 60_000),)}
    return node.connect(*[definition(declared_as(each), type_name, **options) for each in (ORDER, INVOICE)])


def upgraded(type_name=None):
    """Returns a restarted node, its host and its peer. Under an earlier version, its invoice had lost to an order."""
    winner, node = Node("a"), Node("b")
    with mock.patch.object(InstanceRepairs, "changed"):
        for each, instance in ((winner, ORDER), (node, INVOICE)):
            connect(each, type_name)
            each.runtime.spawn([instance])
            node.advance(1_000)
        link_voters(winner, node)
        run(1_000, winner, node)
    restart(node, now_ns=node.now_ns)
    assert node.runtime.instances.has_losing_write(INVOICE)
    return node, connect(node, type_name), winner


@pytest.mark.stand_in
@pytest.mark.parametrize("has_state", [False, True])
def test_upgrade_records_a_namesake_only_if_it_has_a_state(has_state):
    node, _, peer = upgraded("PNCounter")
    if has_state:
        node.update_all([(EntryKey(SYSTEM, state_key(INVOICE), "PNCounter"), [Operation("increment", (1,))])])
    run(10_000, node, peer)
    assert has_state == node.runtime.instances.is_recorded(INVOICE)
    assert ORDER == node.runtime.instances.resolve(BARE)


@pytest.mark.stand_in
@pytest.mark.parametrize("exists", [False, True])
def test_stateless_namesake_without_a_record_keeps_its_timer_until_it_is_deleted(exists):
    node, host, peer = upgraded()
    if not exists:
        node.runtime.forget(INVOICE)
    run(62_000, node, peer)
    assert exists == (INVOICE in [turn.actor for turn in host.take()])


@pytest.mark.parametrize("is_called", [False, True])
def test_restored_instance_gets_its_bare_name_even_if_its_namesake_is_restored_first(is_called):
    node = Node()
    host, instances = connect(node), node.runtime.instances
    node.runtime.spawn([INVOICE], RecordKind.NAMESAKE)
    assert BARE == instances.resolve(BARE)
    if is_called:
        node.call(INVOICE, "echo")
        host.run_all()
    node.runtime.spawn([ORDER], RecordKind.NAME)
    assert ORDER == instances.resolve(BARE)
    assert instances.is_recorded(INVOICE)


def test_restored_instance_becomes_a_namesake_if_a_newer_instance_has_its_name():
    node = Node()
    connect(node)
    node.runtime.spawn([INVOICE])
    node.runtime.spawn([ORDER], RecordKind.NAME)
    assert INVOICE == node.runtime.instances.resolve(BARE)
    assert node.runtime.instances.is_recorded(ORDER)
