"""Pauses of queues, and the withholding of work that is being dropped."""

import pytest

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel
from crdtmesh.runtime.durable.control.queue_control import WITHHOLD_NS, Poll
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.pauses import PAUSES, Selector
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.workflow import Broadcast, Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all, restart
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, STOCK, SYSTEM, TYPE_URL, Node, definition

DAY_MS = 86_400_000


def request(node, method, *arguments):
    node.calls += 1
    node.runtime.at(node.now_ns, node.wall_ms)
    method(CALLER, node.calls, *arguments)
    node.flush()
    return node.calls


def set_paused(node, is_paused, actor=ECHO, action=""):
    node.reply(request(node, node.runtime.queues.set_paused, Selector(SYSTEM, actor.name, action), is_paused))
    node.advance(1)


def send(node, actor=ECHO, action="echo", payload=b""):
    node.reply(node.call(actor, action, payload, extra=CallExtra({}, None, scheduled_ms=node.wall_ms)))


@pytest.fixture
def node():
    node = Node()
    node.enlist(node.name)
    return node


def test_paused_action_blocks_neither_other_actions_nor_direct_calls(node):
    host = node.connect(definition(ECHO))
    set_paused(node, True, action="echo")
    for _ in range(300):  # more than one actor may have in flight
        send(node)
    send(node, action="add")
    node.advance(1)
    assert ["add"] == answer_all(host)
    node.call(ECHO, "echo")
    assert ["echo"] == answer_all(host)


def test_prefetched_calls_are_recalled_and_keep_their_order(node):
    host = node.connect(definition(STOCK, "PNCounter"))
    sent = [b"%d" % number for number in range(100)]
    for payload in sent:
        send(node, STOCK, payload=payload)
    node.advance(1)
    prefetched = [turn.number for turn in host.take()]
    set_paused(node, True, STOCK)
    assert [] == host.take()
    assert prefetched == host.recalled
    host.answer([], [(number, "returned", ErrorCode.NO_HOST) for number in prefetched])
    set_paused(node, False, STOCK)
    seen = []
    while turns := host.take():
        seen += [turn.payload for turn in turns]
        host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
    assert sent == seen


def test_paused_call_outlasts_a_restart_and_days_without_a_host(node):
    node.connect(definition(ECHO))
    set_paused(node, True)
    send(node)
    restart(node, now_ns=node.now_ns)
    for _ in range(3):
        node.advance(DAY_MS)
    set_paused(node, False)
    node.advance(60_000)
    host = node.connect(definition(ECHO))
    node.advance(1)
    assert ["echo"] == answer_all(host)


def test_full_backlog_of_a_paused_subscriber_without_a_host_refuses_publishers(node):
    node.lose(node.connect(definition(ECHO, channels=(Channel("orders", "echo"),))))
    node.runtime._messages.limits.count_max = 1
    set_paused(node, True)
    publishing = node.runtime.publishing.send, SYSTEM, Broadcast("orders", "", TYPE_URL, b"", is_durable=True), "", ""
    node.reply(request(node, *publishing))
    node.advance(40 * DAY_MS)
    assert ErrorCode.LIMIT_REACHED == node.failure(request(node, *publishing)).code
    assert [] == list(node.runtime.dead_letters)


def test_interrupted_drop_leaves_nothing_withheld(node):
    host = node.connect(definition(ECHO))
    node.reply(request(node, node.runtime.queues.poll, Selector(), Poll.WITHHOLD))
    send(node)
    node.advance(1_000)
    assert [] == host.take()
    node.advance(WITHHOLD_NS // 10**6)
    assert ["echo"] == answer_all(host)


def test_pause_needs_no_majority_and_wins_over_a_concurrent_resume():
    cluster = Cluster()
    set_paused(cluster["a"], True)
    cluster.deliver()
    cluster.isolate("c")
    set_paused(cluster["c"], True)
    set_paused(cluster["a"], False)
    cluster.heal()
    cluster.run(3_000)
    cluster.submit("b")
    cluster.run(1_000)
    assert [0, 0, 0] == cluster.started()
    set_paused(cluster["a"], False)
    cluster.deliver()
    assert [0, 1, 0] == cluster.started()


def write_as_older_node(node, operation, element):
    node.replica.update(PAUSES, [Operation(operation, (element,))], ticket=None, wall_ms=node.wall_ms)
    node.runtime.queues.pauses_changed()


def test_pause_of_version_0_5_holds_namesakes_until_it_is_resumed(node):
    pauses, namesake = node.runtime.queues.pauses, ActorAddress(SYSTEM, ECHO.name, "customer")
    write_as_older_node(node, "add", [SYSTEM, ECHO.name, "", 1, True])
    assert pauses.holds(ECHO, "echo")
    assert pauses.holds(namesake, "echo")
    node.reply(request(node, node.runtime.queues.set_paused, Selector(SYSTEM, ECHO.name, is_declared=True), False))
    assert not pauses.holds_any


def test_older_node_reads_and_ends_the_pause_of_a_declared_actor(node):
    pauses, selector = node.runtime.queues.pauses, Selector(SYSTEM, ECHO.name, is_declared=True)
    node.reply(request(node, node.runtime.queues.set_paused, selector, True))
    assert not pauses.holds(ActorAddress(SYSTEM, ECHO.name, "customer"), "echo")
    (readable,) = [each for each in node.replica.read(PAUSES).value() if len(each) == 5]
    write_as_older_node(node, "remove", readable)
    assert not pauses.holds_any
    node.advance(1)
    set_paused(node, True, STOCK)
    set_paused(node, False, STOCK)
    assert [STOCK.name] == [each[1] for each in node.replica.read(PAUSES).value()]


def test_peers_confirm_the_pause_of_one_instance():
    cluster, selector = Cluster(), Selector(SYSTEM, "42", "remind", "order")
    node = cluster["a"]
    node.reply(request(node, node.runtime.queues.set_paused, selector, True))
    cluster.deliver()
    call = request(node, node.runtime.queues.poll, selector, Poll.PAUSED)
    cluster.deliver()
    assert dict.fromkeys("abc", ("remind",)) == values.decode(node.reply(call).payload)


def test_applied_call_keeps_its_pin_while_it_is_paused(node):
    actors = definition(STOCK, is_stateful=True), definition(ECHO)
    host = node.connect(*actors)
    node.call(STOCK, "echo", extra=CallExtra({OPERATION_METADATA: "order-7"}, None, scheduled_ms=node.wall_ms))
    node.advance(1)
    (turn,) = host.take()
    forward = Workflow((), None, Route(RouteKind.FORWARD, ECHO.name, "echo", ()))
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects((), None, forward))], [])
    set_paused(node, True, STOCK, "echo")
    restart(node, now_ns=node.now_ns)  # the call is applied, but not removed
    host = node.connect(*actors)
    node.advance(1)
    node.advance(DAY_MS)
    send(node, STOCK, "add")
    node.advance(1)
    assert ["add"] == answer_all(host)
    set_paused(node, False, STOCK, "echo")
    assert [ECHO] == [turn.actor for turn in host.take()]  # only the route is repeated
