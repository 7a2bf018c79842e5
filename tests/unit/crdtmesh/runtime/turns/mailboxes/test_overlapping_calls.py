"""Concurrent actors at the node: limits, placement, order, overload and the advice to use the option."""

import pytest

from crdtmesh.common.call_metadata import STREAM_METADATA, WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.announcements import Announcements, announcement
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode, Outcome, RegistrationRefused
from crdtmesh.runtime.events import CallsQueued
from crdtmesh.runtime.hosts.hung_handlers import HungActor
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, STATE_CHANGED, CallExtra, CallFailure
from tests.unit.crdtmesh.runtime.mesh import (
    ACTIONS,
    CALLER,
    ECHO,
    LIST,
    STOCK,
    SYSTEM,
    Node,
    Reply,
    definition,
    deliver,
    link,
    run,
)


def concurrent(limit, **changes):
    return definition(ECHO, is_concurrent=True, calls_max=limit, **changes)


def instance(name):
    return ActorAddress(SYSTEM, str(name), ECHO.name)


def end(host, *turns):
    host.answer([(turn.number, "", turn.payload, ()) for turn in turns], [])


def advice(node):
    return [event.message for event in node.events if isinstance(event, CallsQueued)]


def test_calls_of_all_actions_share_the_limit_and_end_in_any_order():
    node = Node()
    host = node.connect(concurrent(2))
    calls = [node.call(ECHO, action, action.encode()) for action in ("echo", "add", "remove")]
    _, second = host.take()

    end(host, second)

    assert [None, Reply("", b"add"), None] == [node.outcome(call) for call in calls]
    assert ["remove"] == [turn.action for turn in host.take()]


def test_instances_of_a_template_share_the_limit_and_take_turns():
    node = Node()
    host = node.connect(concurrent(1, kind=Kind.UNNAMED))
    for name in "aaaabc":
        node.call(instance(name), "echo")

    order = []
    while turns := host.take():
        order += [turn.actor.name for turn in turns]
        assert 1 == len(turns)
        end(host, *turns)

    assert "aabcaa" == "".join(order)


def test_call_holds_its_slot_after_its_timeout_until_the_handler_ends():
    node = Node()
    host = node.connect(concurrent(1))
    late = node.call(ECHO, "echo", timeout_ms=100)
    node.call(ECHO, "add")
    (running,) = host.take()

    node.advance(200)
    assert Outcome.UNKNOWN is node.failure(late).outcome
    assert [] == host.take()

    end(host, running)
    assert ["add"] == [turn.action for turn in host.take()]


def test_hung_one_way_call_is_abandoned_without_failing_the_other_calls():
    node = Node(timeout_one_way_ms=1_000, overdue_max_ms=1_000)
    host = node.connect(concurrent(2))
    node.call(ECHO, "echo", timeout_ms=ONE_WAY_TIMEOUT_MS)
    other = node.call(ECHO, "add")
    node.call(ECHO, "remove")
    _, running = host.take()

    node.advance(1_000)
    node.advance(1_000)

    assert ["remove"] == [turn.action for turn in host.take()]
    end(host, running)
    assert node.reply(other)


def hang(node, host, actor=ECHO):
    """Makes the node abandon a call, and returns its turn."""
    node.call(actor, "echo", timeout_ms=100)
    (turn,) = host.take()
    node.advance(100)
    node.advance(1_000)
    return turn


@pytest.mark.parametrize("actor", [ECHO, instance("ann")])
@pytest.mark.parametrize("has_raised", [False, True])
def test_host_with_a_hung_handler_gets_no_calls_until_it_has_ended(actor, has_raised):
    node = Node(overdue_max_ms=1_000)
    first = node.connect(concurrent(2, kind=Kind.UNNAMED if actor.parent else Kind.NAMED))
    node.call(actor, "echo")
    end(first, *first.take())
    hung = hang(node, first, actor)
    second = node.connect(concurrent(2, kind=Kind.UNNAMED if actor.parent else Kind.NAMED))
    for _ in range(2):
        node.call(actor, "add")
    assert [0, 2] == [len(host.take()) for host in (first, second)]
    assert {HungActor(first.id, ECHO): 1} == node.runtime.reports.hung_handlers()

    if has_raised:
        first.answer([], [(hung.number, "cancelled", ErrorCode.HANDLER_ERROR)])
    else:
        end(first, hung)
    node.call(actor, "add")

    assert 1 == len(first.take())
    assert {} == node.runtime.reports.hung_handlers()


def test_only_host_gets_calls_despite_a_hung_handler_and_is_forgotten_when_it_leaves():
    node = Node(overdue_max_ms=1_000)
    host = node.connect(concurrent(2))
    hang(node, host)
    node.call(ECHO, "add")
    assert 1 == len(host.take())

    node.lose(host)

    assert {} == node.runtime.reports.hung_handlers()


@pytest.mark.parametrize(("is_peer_hung", "counts"), [(False, [0, 1]), (True, [1, 0])])
def test_node_whose_hosts_are_hung_sends_its_calls_to_a_healthy_peer(is_peer_hung, counts):
    a, b = Node("a", overdue_max_ms=1_000), Node("b", overdue_max_ms=1_000)
    hosts = [node.connect(concurrent(2)) for node in (a, b)]
    hang(a, hosts[0])
    if is_peer_hung:
        hang(b, hosts[1])
    link(a, b)

    a.call(ECHO, "add")
    deliver(a, b)

    assert counts == [len(host.take()) for host in hosts]


def test_announcement_says_that_an_actor_is_hung():
    node, announcements = Node("b", overdue_max_ms=1_000), Announcements("a")
    hang(node, node.connect(concurrent(8)))

    announcements.set_entry("b", announcement(b"1", node.runtime.reports.offers()).arguments[0])
    announcements.set_live({"b": b"1".hex()})

    assert [True] == [offer.is_hung for offer in announcements.offers()["b"]]


def test_stop_waits_for_the_running_calls_and_the_actor_then_starts_again():
    node = Node(overdue_max_ms=1_000)
    host = node.connect(concurrent(2))
    node.call(ECHO, "echo", timeout_ms=100)
    node.runtime.stop(CALLER, 99, ECHO)
    node.call(ECHO, "add")
    assert ["echo"] == [turn.action for turn in host.take()]

    node.advance(100)
    node.advance(1_000)  # the hung call is abandoned

    assert ["add"] == [turn.action for turn in host.take()]
    assert [ECHO] == host.released


@pytest.mark.parametrize("is_at_peer", [False, True])
def test_stop_ends_the_activation_of_each_host(is_at_peer):
    node, peer = Node("a"), Node("b")
    hosts = [node.connect(concurrent(1)) for _ in range(2)]
    link(node, peer)
    for _ in hosts:
        node.call(ECHO, "echo")
    operator = peer if is_at_peer else node
    operator.runtime.stop(CALLER, 99, ECHO)

    for host in hosts:
        deliver(node, peer)
        assert operator.outcome(99) is None
        end(host, *host.take())
    deliver(node, peer)

    assert STATE_CHANGED == operator.reply(99).type_url
    for host in hosts:
        host.take()
        assert [ECHO] == host.released


def test_timer_runs_on_one_of_the_nodes_at_which_the_actor_is_active():
    nodes = Node("a"), Node("b")
    hosts = [node.connect(concurrent(4, timers=(("add", 1_000),))) for node in nodes]
    link(*nodes)
    for node in nodes:
        node.call(ECHO, "echo")

    run(1_500, *nodes)

    assert [["echo"], ["echo", "add"]] == sorted([turn.action for turn in host.take()] for host in hosts)


def test_calls_wait_for_init_and_keep_the_actor_active():
    node = Node()
    host = node.connect(concurrent(4, actions=ACTIONS | {"init"}))
    node.call(ECHO, "echo")
    (init,) = host.take()
    end(host, init)
    assert ["echo"] == [turn.action for turn in host.take()]

    node.advance(30_000)
    node.call(ECHO, "add")

    assert ["add"] == [turn.action for turn in host.take()]
    assert [] == host.released


def test_ordered_subscriber_stays_in_the_actors_own_queue_and_blocks_no_call():
    node = Node()
    host = node.connect(concurrent(1, in_order=frozenset({"add"})))
    for payload in (b"1", b"2"):
        node.call(ECHO, "add", payload, timeout_ms=ONE_WAY_TIMEOUT_MS)
    node.call(ECHO, "echo", b"call")

    assert [b"1", b"2", b"call"] == [turn.payload for turn in host.take()]


@pytest.mark.parametrize("target", [ECHO, instance("other")])
def test_nested_call_of_a_handler_that_holds_the_last_slot_starts_at_once(target):
    node = Node()
    host = node.connect(concurrent(1, kind=Kind.UNNAMED))
    node.call(ECHO, "echo")
    node.call(ECHO, "remove")
    (outer,) = host.take()

    node.call(
        target, "add", extra=CallExtra({WAITING_METADATA: f"{node.replica.replica_id.hex()}/{outer.number}"}, ECHO)
    )

    assert ["add"] == [turn.action for turn in host.take()]


def test_nested_calls_of_two_full_hosts_do_not_wait_for_each_other():
    node = Node()
    hosts = [node.connect(concurrent(1)) for _ in range(2)]
    for _ in hosts:
        node.call(ECHO, "echo")
    outer = [turn for host in hosts for turn in host.take()]

    for turn in reversed(outer):
        node.call(
            ECHO, "add", extra=CallExtra({WAITING_METADATA: f"{node.replica.replica_id.hex()}/{turn.number}"}, ECHO)
        )

    assert ["add", "add"] == [turn.action for host in hosts for turn in host.take()]


def nested_in(node, turn):
    """Returns the optional fields that a host gives a nested call of a turn."""
    earlier = "" if turn.extra is None else turn.extra.metadata.get(WAITING_METADATA, "")
    return CallExtra(
        {WAITING_METADATA: f"{earlier} {node.replica.replica_id.hex()}/{turn.number}".lstrip()}, turn.actor
    )


@pytest.mark.parametrize(("outer", "started"), [(ECHO, ["add"]), (LIST, [])], ids=["same actor", "another actor"])
def test_call_back_through_another_node_takes_no_slot_there(outer, started):
    a, b = Node("a"), Node("b")
    first = a.connect(concurrent(1), definition(LIST, is_concurrent=True))
    second, ledger = b.connect(concurrent(1)), b.connect(definition(STOCK))
    link(a, b)
    b.call(ECHO, "echo")
    assert 1 == len(second.take())

    a.call(outer, "echo")
    a.call(STOCK, "echo", extra=nested_in(a, *first.take()))
    deliver(a, b)
    b.call(ECHO, "add", extra=nested_in(b, *ledger.take()))

    assert started == [turn.action for turn in second.take()]


def test_waiting_stream_holds_no_slot():
    node = Node()
    host = node.connect(concurrent(1))
    node.call(ECHO, "add", extra=CallExtra({STREAM_METADATA: "open:1"}, None))
    node.call(ECHO, "echo")

    assert ["add", "echo"] == [turn.action for turn in host.take()]


def test_prefetch_limits_only_the_durable_calls():
    node = Node()
    host = node.connect(concurrent(8, prefetch=2))
    node.call(ECHO, "echo")
    for _ in range(3):
        node.call(ECHO, "add", extra=CallExtra({}, None, scheduled_ms=1))
    node.advance(1_000)
    _, first, _ = host.take()

    end(host, first)

    assert ["add"] == [turn.action for turn in host.take()]


def test_operation_id_is_refused_as_for_any_stateless_actor():
    node = Node()
    host = node.connect(concurrent(2))
    node.call(ECHO, "echo")

    refused = node.call(ECHO, "add", extra=CallExtra({OPERATION_METADATA: "once"}, None))

    assert ErrorCode.INVALID_REQUEST is node.failure(refused).code
    assert ["echo"] == [turn.action for turn in host.take()]


def test_hosts_of_one_node_each_run_their_own_limit():
    node = Node()
    hosts = [node.connect(concurrent(limit)) for limit in (2, 4)]
    for _ in range(9):
        node.call(ECHO, "echo")

    assert [2, 4] == [len(host.take()) for host in hosts]


def test_lost_host_fails_its_running_calls_and_passes_on_the_waiting_ones():
    node = Node()
    lost = node.connect(concurrent(2))
    calls = [node.call(ECHO, "echo") for _ in range(3)]
    other = node.connect(concurrent(2))

    node.lose(lost)

    assert [ErrorCode.HOST_LOST] * 2 == [node.failure(call).code for call in calls[:2]]
    other.run_all()
    assert node.reply(calls[2])


def test_leaving_host_finishes_its_calls_while_its_successor_takes_the_others():
    node = Node()
    leaving = node.connect(concurrent(1))
    calls = [node.call(ECHO, "echo") for _ in range(2)]
    successor = node.connect(concurrent(1))

    node.runtime.host_leaving(leaving.id)
    node.flush()
    successor.run_all()
    assert node.reply(calls[1])

    leaving.run_all()
    assert node.reply(calls[0])


def test_each_node_with_a_host_runs_its_own_calls_except_those_of_an_ordered_subscriber():
    nodes = Node("a"), Node("b")
    hosts = [node.connect(concurrent(4, in_order=frozenset({"add"}))) for node in nodes]
    link(*nodes)

    for action in ("echo", "add", "add"):
        for node in nodes:
            node.call(ECHO, action, node.name.encode())
        deliver(*nodes)

    taken = [host.take() for host in hosts]
    assert [[b"a"], [b"b"]] == [[turn.payload for turn in turns if turn.action == "echo"] for turns in taken]
    assert [1, 5] == sorted(map(len, taken))


def test_node_without_a_host_spreads_its_calls_over_its_peers():
    a, *peers = Node("a"), Node("b"), Node("c")
    hosts = [peer.connect(concurrent(8)) for peer in peers]
    for peer in peers:
        a.runtime.peer_up(peer.name)
        peer.runtime.peer_up("a")
        peer.runtime.remote_offers_changed(
            {other.name: other.runtime.reports.offers() for other in peers if other is not peer}
        )
    a.runtime.remote_offers_changed({peer.name: peer.runtime.reports.offers() for peer in peers})

    for _ in range(6):
        a.call(ECHO, "echo")
    for peer in peers:
        for message in a.calls_to_peers:
            if message.peer == peer.name:
                peer.runtime.peer_message("a", message.payload)
        peer.flush()

    assert [3, 3] == [len(host.take()) for host in hosts]


def test_announcement_carries_the_concurrent_actions():
    node, announcements = Node("b"), Announcements("a")
    node.connect(concurrent(8, in_order=frozenset({"add"})))

    announcements.set_entry("b", announcement(b"1", node.runtime.reports.offers()).arguments[0])
    announcements.set_live({"b": b"1".hex()})

    assert [ACTIONS - {"add"}] == [offer.concurrent_actions for offer in announcements.offers()["b"]]


def test_node_refuses_a_concurrent_actor_with_a_state():
    with pytest.raises(RegistrationRefused, match="only a stateless actor can be concurrent"):
        Node().connect(definition(STOCK, "PNCounter", is_concurrent=True))


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Kind.NAMED, Kind.UNNAMED])
def test_lasting_overload_is_served_at_capacity_and_the_rest_refused(kind):
    node = Node()
    host = node.connect(concurrent(4, kind=kind))
    node.runtime.host_supports(host.id, starts=True)
    calls, running = [], []
    for step in range(130):
        for _ in range(6 if step < 100 else 0):
            calls.append(node.call(instance(len(calls)) if kind is Kind.UNNAMED else ECHO, "echo", timeout_ms=600))
        while turns := host.take():
            running += [(step, turn) for turn in turns]
            node.runtime.host_started(host.id, len(turns), 0)
            node.flush()
        node.advance(25)
        end(host, *[turn for began, turn in running if began == step - 3])

    failures = [outcome for outcome in map(node.outcome, calls) if isinstance(outcome, CallFailure)]
    refused = [failure for failure in failures if failure.code is ErrorCode.MAILBOX_FULL]
    assert len(calls) - len(failures) >= 90
    assert len(refused) >= 400
    assert "runs 4 calls at once on this host; raise its option `concurrent`" in refused[-1].message


def serial_node(name="a", **options):
    node = Node(name, **options)
    host = node.connect()
    node.runtime.host_supports(host.id, starts=True)
    return node


@pytest.mark.parametrize("options", [{}, {"window_max": 1, "mailbox_max": 1}], ids=["timeout", "mailbox_full"])
def test_failed_calls_in_the_queue_of_a_stateless_actor_name_the_option(options):
    node = serial_node(**options)
    calls = [node.call(ECHO, "echo", timeout_ms=100) for _ in range(3)]

    node.advance(100)

    assert all("takes one call at a time" in node.failure(call).message for call in calls)
    (logged,) = advice(node)
    assert "`concurrent`" in logged


def test_queue_at_a_peer_names_the_option_in_the_callers_error_and_in_the_peers_log():
    a, b = Node("a"), serial_node("b")
    link(a, b)
    calls = [a.call(ECHO, "echo", timeout_ms=100) for _ in range(3)]
    deliver(a, b)

    b.advance(99)
    a.advance(100)
    deliver(a, b)

    assert all("`concurrent`" in a.failure(call).message for call in calls)
    assert 1 == len(advice(b))


@pytest.mark.parametrize(("actor", "count"), [(ECHO, 1), (STOCK, 3)], ids=["alone", "stateful"])
def test_timeout_that_the_option_cannot_prevent_gets_no_advice(actor, count):
    node = serial_node()
    calls = [node.call(actor, "echo", timeout_ms=100) for _ in range(count)]

    node.advance(100)

    assert not any("concurrent" in node.failure(call).message for call in calls)
    assert [] == advice(node)
