"""An error status that a contract's handler raises is a failure, although callers get it as a result."""

import pytest

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.repeats import split_repeat
from crdtmesh.edge.adapters.raised_statuses import raised_statuses
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import STREAM_ITEM, CallExtra, TurnEffects
from crdtmesh.runtime.workflow import Route, RouteKind, Workflow
from crdtmesh.sdk import StatusError
from crdtmesh.sdk.actors.context.responses import Response, answered, refused
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, Node, definition

ORDER, CART, BANK = (ActorAddress(SYSTEM, name) for name in ("order", "cart", "bank"))
ONCE = CallExtra({OPERATION_METADATA: "order-7"}, None)
ERROR = StatusError("unavailable", "the bank is down")
RAISED = refused(Response(is_contract_call=True), ERROR).SerializeToString()
RETURNED = answered(Response(is_contract_call=True), ERROR, is_delegated=False).SerializeToString()


def forward(host, target):
    (turn,) = host.take()
    workflow = Workflow((), None, Route(RouteKind.FORWARD, target.name, "echo", ()))
    host.answer([(turn.number, "", b"", TurnEffects(workflow=workflow))], [])


def respond(host, payload, type_url=STREAM_ITEM):
    (turn,) = host.take()
    failure = raised_statuses(actors_pb2.HostBatch(turn=[turn.number], payload=[payload]), [type_url]).get(turn.number)
    if failure is None:
        host.answer([(turn.number, type_url, payload, ())], [])
    else:
        host.answer([], [(turn.number, failure, failure.code)])


def item_of(node, call):
    reply = node.reply(call)
    assert STREAM_ITEM == split_repeat(reply.type_url)[1]
    return actors_pb2.StreamItem.FromString(reply.payload)


@pytest.mark.parametrize("payload", [RETURNED, b"", b"\xff"], ids=["returned status", "no status", "malformed"])
def test_other_stream_item_is_a_success(payload):
    assert {} == raised_statuses(actors_pb2.HostBatch(turn=[1], payload=[payload]), [STREAM_ITEM])


@pytest.mark.parametrize(
    "changes", [{"mutations": [b"x"]}, {"effects": [actors_pb2.TurnEffects(turn=1)]}], ids=["state", "effects"]
)
def test_result_with_changes_is_a_success_whatever_its_status(changes):
    assert {} == raised_statuses(actors_pb2.HostBatch(turn=[1], payload=[RAISED], **changes), [STREAM_ITEM])


def test_client_gets_the_hosts_bytes_and_the_call_counts_as_an_error():
    node = Node()
    host = node.connect(definition(BANK, is_stateful=True))
    call = node.call(BANK, "echo")
    respond(host, RAISED)

    assert RAISED == node.reply(call).payload
    assert {"": 0, "handler_error": 1} == node.runtime.action_stats.counts[SYSTEM, "bank", "echo"].outcomes


@pytest.mark.parametrize(("status", "is_repeated"), [(RAISED, True), (RETURNED, False)], ids=["raised", "returned"])
def test_retry_repeats_a_chain_over_three_nodes_only_if_its_status_was_raised(status, is_repeated):
    mesh = Cluster("abc")
    order, cart, bank = (
        mesh[name].connect(definition(actor, is_stateful=True))
        for name, actor in zip("abc", (ORDER, CART, BANK), strict=True)
    )
    mesh.announce()
    call = mesh["a"].call(ORDER, "echo", extra=ONCE)
    for host, target in ((order, CART), (cart, BANK)):
        mesh.run(250)
        forward(host, target)
    mesh.run(250)
    respond(bank, status)
    mesh.run(250)
    item = item_of(mesh["a"], call)
    assert "the bank is down" == item.status.message
    assert values_pb2.OUTCOME_UNKNOWN == item.outcome

    retry = mesh["a"].call(ORDER, "echo", extra=ONCE)
    mesh.run(250)
    if is_repeated:
        respond(bank, b"paid", TYPE_URL)
        mesh.run(250)

    assert (b"paid" if is_repeated else status) == mesh["a"].reply(retry).payload
    assert [] == order.take() + cart.take() + bank.take()


def test_retry_gets_the_stored_status_of_a_stateless_target():
    node = Node()
    host = node.connect(definition(ORDER, is_stateful=True), definition(BANK))
    call = node.call(ORDER, "echo", extra=ONCE)
    forward(host, BANK)
    respond(host, RAISED)
    assert values_pb2.OUTCOME_UNKNOWN == item_of(node, call).outcome

    assert item_of(node, call) == item_of(node, node.call(ORDER, "echo", extra=ONCE))
    assert [] == host.take()
