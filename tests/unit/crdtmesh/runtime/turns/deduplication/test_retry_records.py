"""An operation id belongs to its action, and a client's retry gets the first result or learns that it is missing."""

import pytest

from crdtmesh.common.call_metadata import REQUEST_METADATA, WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, REPLAYED, RESULT_BYTES_MAX, NestedCall
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import LOCAL
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.state.entries.operation_ids import IDS_BYTES_SOFT, OPERATION_ID_MS, Answer, ids_key
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, STATE_REPEATED, CallExtra, TurnEffects
from crdtmesh.runtime.registry.aliases import Alias
from crdtmesh.runtime.state.state_lineage import stamp
from crdtmesh.runtime.turns.deduplication.retry_records import actions_key, results_key
from crdtmesh.runtime.workflow import Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime import mesh
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import LEDGER, Office
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    STOCK,
    STOCK_KEY,
    SYSTEM,
    TYPE_URL,
    Node,
    Reply,
    definition,
    deliver,
    link,
    raised,
)

DESK = ActorAddress(SYSTEM, "desk")
NOTES = ActorAddress(SYSTEM, "notes")
DESK_KEY = STOCK_KEY._replace(key=DESK.name, type_name="LWWRegister")
ACTORS = (
    definition(STOCK, "PNCounter"),
    definition(DESK, is_stateful=True),
    definition(NOTES, is_stateful=True, write_level=LOCAL),
    definition(ECHO),
)
LARGEST = bytes(RESULT_BYTES_MAX)
CATCH_UP_KINDS = (Kind.DIGEST, Kind.VECTORS, Kind.PUSH, Kind.OFFER, Kind.MARK, Kind.TOLD)

every_state = pytest.mark.parametrize("actor", [STOCK, DESK, NOTES], ids=lambda actor: actor.name)


@pytest.fixture
def node():
    return Node()


@pytest.fixture
def host(node):
    return node.connect(*ACTORS)


def call(node, actor, action="echo", name="order-7", **options):
    return node.call(actor, action, extra=CallExtra({OPERATION_METADATA: name}, None), **options)


def finish(host, result=b"ok", changes=(), type_url=TYPE_URL):
    (turn,) = host.take()
    host.answer([(turn.number, type_url, result, changes)], [])


def forward(host, target):
    finish(host, b"unused", TurnEffects(workflow=Workflow((), None, Route(RouteKind.FORWARD, target.name, "echo", ()))))


def clear(node, key):
    node.replica.apply(Update(key, [Operation("clear", ())]), wall_ms=node.wall_ms)


@every_state
def test_id_of_another_action_is_refused_and_still_serves_its_own(node, host, actor):
    call(node, actor, "add")
    finish(host)
    failure = node.failure(call(node, actor, "remove"))
    assert ErrorCode.INVALID_REQUEST is failure.code
    assert Outcome.NOT_APPLIED is failure.outcome
    assert "'order-7' belongs to a call of 'add'" in failure.message
    assert b"ok" == node.reply(call(node, actor, "add", payload=b"another argument")).payload
    assert [] == host.take()


@every_state
def test_other_action_that_waits_for_the_first_attempt_is_refused_after_it(node, host, actor):
    call(node, actor, "add")
    second = call(node, actor, "remove")
    finish(host)
    assert ErrorCode.INVALID_REQUEST is node.failure(second).code


@every_state
@pytest.mark.parametrize(
    ("first", "second", "is_refused"),
    [
        ("ann tea", "ben milk", True),
        ("ann tea", "ann milk", False),
        ("ann tea", "ben tea", False),
        ("", "ben milk", False),
        ("ann tea", "", False),
        ("web/ann tea", "web/ben milk", True),
        ("web/ann tea", "web/ann milk", False),
        ("web tea", "web/ann milk", False),
    ],
)
def test_key_is_refused_only_if_both_client_and_request_differ(node, host, actor, first, second, is_refused):
    def request(hashes):
        return node.call(actor, "add", extra=CallExtra({OPERATION_METADATA: "41", REQUEST_METADATA: hashes}, None))

    request(first)
    finish(host)
    if is_refused:
        failure = node.failure(request(second))
        assert (ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED) == (failure.code, failure.outcome)
    else:
        assert b"ok" == node.reply(request(second)).payload
    assert b"ok" == node.reply(request(first)).payload
    assert [] == host.take()


def test_other_action_does_not_repeat_a_pending_route(node, host):
    call(node, DESK, "add")
    forward(host, STOCK)
    host.answer([], [(host.take()[0].number, "it broke", ErrorCode.HANDLER_ERROR)])
    assert Outcome.NOT_APPLIED is node.failure(call(node, DESK, "remove")).outcome
    assert [] == host.take()


@every_state
def test_id_of_a_clients_durable_call_belongs_to_its_action(node, host, actor):
    node.call(actor, "add", extra=later(node, 0)._replace(metadata={OPERATION_METADATA: "order-7"}))
    node.advance(1)
    finish(host)
    assert ErrorCode.INVALID_REQUEST is node.failure(call(node, actor, "remove")).code


@pytest.mark.parametrize("name", ["a" * 24, "a" * 32, "a" * 40, "a" * 24 + "-" + "b" * 16])
@pytest.mark.parametrize("is_durable", [False, True])
def test_id_that_is_spelled_like_a_generated_one_belongs_to_its_action(node, host, name, is_durable):
    if is_durable:
        node.call(DESK, "add", extra=later(node, 0)._replace(metadata={OPERATION_METADATA: name}))
        node.advance(1)
    else:
        call(node, DESK, "add", name, timeout_ms=ONE_WAY_TIMEOUT_MS)
    finish(host)
    assert ErrorCode.INVALID_REQUEST is node.failure(call(node, DESK, "remove", name)).code


def test_task_with_a_generated_id_writes_no_records(node, host):
    node.call(STOCK, "echo", extra=later(node, 0))
    node.advance(1)
    finish(host, LARGEST)
    assert node.value(actions_key(STOCK_KEY)) is None
    assert node.value(results_key(STOCK_KEY)) is None


def test_one_way_call_of_another_action_is_refused(node, host):
    call(node, STOCK, "add")
    finish(host)
    failure = node.outcome(call(node, STOCK, "remove", timeout_ms=ONE_WAY_TIMEOUT_MS))
    assert "give each call its own id" in failure.message
    assert [] == host.take()


def test_id_without_a_recorded_action_matches_every_action(node, host):
    call(node, STOCK, "add")
    finish(host)
    clear(node, actions_key(STOCK_KEY))
    assert b"ok" == node.reply(call(node, STOCK, "remove")).payload


def test_renamed_action_matches_the_id_of_its_earlier_name(node, host):
    call(node, STOCK, "add")
    finish(host)
    node.runtime.instances.aliases.add({Alias(SYSTEM, STOCK.name, "put"): "add"}, wall_ms=node.wall_ms)
    assert b"ok" == node.reply(call(node, STOCK, "put")).payload


@pytest.mark.slow
@pytest.mark.parametrize("action", ["add", "remove"])
@pytest.mark.parametrize("later_writes", [0, 3])
def test_new_owner_gets_the_records_with_the_value_that_it_loads(action, later_writes, monkeypatch):
    office = Office("abc")
    office["a"].call(LEDGER, "add", b"first")
    office.deliver()
    old = office.runner
    office.isolate(old)
    office.run(15_000)
    office[min(set("abc") - {old})].call(LEDGER, "add", b"second")
    office.deliver()
    new = office.runner
    (witness,) = set("abc") - {old, new}
    office.heal()
    office.isolate(new)
    office.run(15_000)
    call(office[old], LEDGER, "add")
    office.deliver()
    for _ in range(later_writes):
        office[old].call(LEDGER, "add", b"later")
        office.deliver()
    office.isolate(old)

    with monkeypatch.context() as patch:  # only the load can bring the records
        receiver = office[new].replica._receiver
        take = receiver._take
        patch.setattr(receiver, "_take", lambda frame, peer: frame.kind in CATCH_UP_KINDS or take(frame, peer))
        office.link(new, witness)
        retry = call(office[new], LEDGER, action)
        office.run(2_000)

    assert 3 + later_writes == len(office.runs)
    if action == "add":
        assert Reply(TYPE_URL, b"") == office[new].reply(retry)
    else:
        assert ErrorCode.INVALID_REQUEST is office[new].failure(retry).code


def test_action_of_a_lost_write_does_not_count(node, host):
    call(node, DESK, "add")
    finish(host)
    clear(node, actions_key(DESK_KEY))
    lineage = node.history(DESK_KEY)
    lost = Answer(payload=b"remove", stamp=stamp(lineage.stamp[:-8], lineage.number + 1))
    record = operation_ids.adding(None, "order-7", answer=lost, wall_ms=0, until_ms=node.wall_ms + OPERATION_ID_MS)
    node.replica.apply(Update(actions_key(DESK_KEY), record), wall_ms=node.wall_ms)
    assert b"ok" == node.reply(call(node, DESK, "add")).payload


@every_state
def test_id_may_serve_another_action_after_its_window(node, host, actor):
    call(node, actor, "add")
    finish(host, LARGEST)
    node.advance(OPERATION_ID_MS + 5_000)
    call(node, actor, "remove")
    finish(host, LARGEST + b"!")
    assert STATE_REPEATED == node.reply(call(node, actor, "remove")).type_url
    assert ErrorCode.INVALID_REQUEST is node.failure(call(node, actor, "add")).code


@every_state
def test_retry_gets_a_result_up_to_the_limit(node, host, actor):
    for name, result in (("largest", LARGEST), ("too large", LARGEST + b"!")):
        call(node, actor, name=name)
        finish(host, result)
    assert Reply(TYPE_URL, LARGEST) == node.reply(call(node, actor, name="largest"))
    assert Reply(STATE_REPEATED, b"") == node.reply(call(node, actor, name="too large"))


def test_displaced_id_that_is_used_again_does_not_get_its_earlier_result(node, host):
    call(node, STOCK)
    finish(host, LARGEST)
    clear(node, ids_key(STOCK_KEY))
    call(node, STOCK)
    finish(host, LARGEST + b"!")
    assert STATE_REPEATED == node.reply(call(node, STOCK)).type_url


def test_empty_result_of_an_opaque_state_is_missing_only_without_its_records(node, host):
    call(node, DESK)
    finish(host, b"", type_url="")
    assert Reply("", b"") == node.reply(call(node, DESK))
    clear(node, actions_key(DESK_KEY))  # as if version 0.5.0 had run the call
    assert STATE_REPEATED == node.reply(call(node, DESK)).type_url


@pytest.mark.slow
def test_oldest_results_move_to_the_journal_and_leave_actions_and_nested_results_alone(node, host):
    count = IDS_BYTES_SOFT // RESULT_BYTES_MAX + 5
    for number in range(count):
        call(node, STOCK, name=f"order-{number}")
        finish(host, LARGEST)
        node.advance(4)
    assert LARGEST == node.reply(call(node, STOCK, name="order-0")).payload
    assert ErrorCode.INVALID_REQUEST is node.failure(call(node, STOCK, "add", name="order-0")).code
    assert LARGEST == node.reply(call(node, STOCK, name=f"order-{count - 100}")).payload
    assert len(node.value(results_key(STOCK_KEY))) * RESULT_BYTES_MAX <= IDS_BYTES_SOFT
    nested = CallExtra(
        {OPERATION_METADATA: "n", WAITING_METADATA: "", NESTED_METADATA: NestedCall("n").encoded()}, ECHO
    )
    node.call(STOCK, "echo", extra=nested)
    finish(host, LARGEST, (Operation("increment", (1,)),))
    assert Reply(REPLAYED + TYPE_URL, LARGEST) == node.reply(node.call(STOCK, "echo", extra=nested))


@pytest.mark.slow
def test_results_that_partitions_have_merged_shrink_and_fail_no_call(node, host):
    for part in range(3):
        elements = [(f"{part}-{number}", node.wall_ms + 60_000, TYPE_URL, LARGEST, b"") for number in range(120)]
        adds = [Operation("add", (element,)) for element in elements]
        node.replica.apply(Update(results_key(STOCK_KEY), adds), wall_ms=node.wall_ms)
    for number in range(20):
        first = call(node, STOCK, name=f"order-{number}")
        finish(host, LARGEST)
        assert LARGEST == node.reply(first).payload
    assert len(node.value(results_key(STOCK_KEY))) * RESULT_BYTES_MAX <= IDS_BYTES_SOFT
    assert LARGEST == node.reply(call(node, STOCK, name="order-19")).payload


def test_records_are_removed_when_their_key_gets_no_more_ids(node, host):
    call(node, STOCK)
    finish(host, LARGEST)
    for _ in range(2):
        node.advance(OPERATION_ID_MS)
    assert node.value(actions_key(STOCK_KEY)) is None
    assert node.value(results_key(STOCK_KEY)) is None


@every_state
@pytest.mark.parametrize("target_type", [None, "PNCounter"])
def test_retry_gets_the_result_of_its_route(node, actor, target_type):
    target = ActorAddress(SYSTEM, "target")
    host = node.connect(*ACTORS, definition(target, target_type))
    call(node, actor)
    forward(host, target)
    finish(host, LARGEST)
    assert Reply(TYPE_URL, LARGEST) == node.reply(call(node, actor))
    assert [] == host.take()


def test_repeated_route_gets_the_large_result_that_its_target_has_stored(node, host):
    call(node, DESK, timeout_ms=50)
    forward(host, STOCK)
    node.advance(100)
    finish(host, LARGEST)
    assert LARGEST == node.reply(call(node, DESK)).payload


@pytest.mark.parametrize("result", [LARGEST, LARGEST + b"!"], ids=["stored", "missing"])
def test_repeat_is_reported_through_a_peer(node, result):
    peer = Node("b")
    host = peer.connect(*ACTORS)
    link(node, peer)
    first = call(node, STOCK)
    deliver(node, peer)
    finish(host, result)
    deliver(node, peer)
    retry = call(node, STOCK)
    deliver(node, peer)
    assert first not in node.repeats
    assert retry in node.repeats
    assert (TYPE_URL if result == LARGEST else STATE_REPEATED) == node.reply(retry).type_url


def test_invalid_argument_is_reported_through_a_peer(node):
    peer = Node("b")
    host = peer.connect(*ACTORS)
    link(node, peer)
    failed = node.call(ECHO, "echo")
    deliver(node, peer)
    host.answer(
        [],
        [
            (
                host.take()[0].number,
                raised("no int", is_unreadable=True, is_invalid_argument=True),
                ErrorCode.HANDLER_ERROR,
            )
        ],
    )
    deliver(node, peer)
    assert "no int" == node.failure(failed).message
    assert node.failure(failed).is_invalid_argument


def test_records_of_a_large_update_stay_as_the_worker_thread_got_them(monkeypatch):
    monkeypatch.setattr(mesh, "ReplicationOptions", lambda: ReplicationOptions(offload_bytes_min=1 << 20))
    node = Node()
    host = node.connect(definition(DESK, "ORSet"))
    call(node, DESK)
    answer = (host.take()[0].number, TYPE_URL, LARGEST, [Operation("add", (number,)) for number in range(100)])
    captured = node.runtime.large_update(answer)
    node.advance(50)
    host.answer([answer], [])
    for key, (added,) in captured.companions:
        assert added.arguments == node.value(key)
    assert LARGEST == node.reply(call(node, DESK)).payload
