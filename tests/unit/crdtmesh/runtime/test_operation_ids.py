"""A call with an operation id takes effect at most once, so a retry after `unknown` is safe."""

import pytest

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, REPLAYED, NestedCall
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import LOCAL
from crdtmesh.replication.state.entries.operation_ids import (
    ANSWER_BYTES_MAX,
    OPERATION_ID_MS,
    OPERATION_IDS_PER_KEY_MAX,
    PRUNE_EVERY,
    ids_key,
    ids_with_prefix,
)
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.workflow import RouteKind
from tests.unit.crdtmesh.runtime.durable.jobs.jobs_helpers import finish, submit
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import (
    ACTORS,
    NEXT,
    answer,
    effect,
    one,
    route,
    workflow,
)
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    STOCK,
    STOCK_KEY,
    SYSTEM,
    TYPE_URL,
    Node,
    definition,
    link,
)

TILL = ActorAddress(SYSTEM, "till")


def once(node: Node, actor: ActorAddress = STOCK, action: str = "increment", *, name: str = "order-7") -> int:
    return node.call(actor, action, extra=CallExtra({OPERATION_METADATA: name}, None))


def test_operation_with_a_known_id_is_not_applied_again() -> None:
    node = Node()
    host = node.connect()
    first = once(node)
    host.run_all()
    again = once(node)
    assert [] == host.take()
    assert b"0" == node.reply(first).payload
    assert node.reply(first) == node.reply(again)
    assert 1 == node.value(STOCK_KEY)


def test_concurrent_calls_with_the_same_id_are_applied_once() -> None:
    node = Node()
    host = node.connect()
    node.call(STOCK, "increment")
    calls = [once(node), once(node)]
    behind = node.call(STOCK, "increment")
    host.run_all()
    assert [b"1", b"1"] == [node.reply(call).payload for call in calls]
    assert b"2" == node.reply(behind).payload


def test_calls_under_several_ids_are_in_flight_together() -> None:
    node = Node()
    host = node.connect()
    names = ("a", "b", "a", "c", "b")
    calls = [once(node, name=name) for name in names]
    assert 2 == len(host.take()), "the third call waits, because the first call has the same id"
    host.run_all()
    assert [b"0", b"1", b"0", b"2", b"1"] == [node.reply(call).payload for call in calls]
    assert 3 == node.value(STOCK_KEY)


def test_call_undone_by_an_earlier_refusal_is_applied_later_under_its_id() -> None:
    node = Node()
    host = node.connect()
    refused, behind = once(node, name="a"), once(node, name="b")
    first, second = host.take()
    host.answer([(first.number, TYPE_URL, b"", (Operation("increment", ("x",)),))], [])
    assert [ErrorCode.INVALID_OPERATION, ErrorCode.UNDONE] == [node.failure(each).code for each in (refused, behind)]
    again = once(node, name="b")
    host.answer([(second.number, TYPE_URL, b"", (Operation("increment", (1,)),))], [])
    host.run_all()
    assert node.reply(again).payload
    assert 1 == node.value(STOCK_KEY)


def test_ids_are_deduplicated_separately_for_each_id_and_actor() -> None:
    node = Node()
    host = node.connect(definition(STOCK, "PNCounter"), definition(TILL, "PNCounter"))
    for call in ((STOCK, "a"), (STOCK, "b"), (TILL, "a")):
        once(node, call[0], name=call[1])
        host.run_all()
    assert 2 == node.value(STOCK_KEY)
    assert 1 == node.value(STOCK_KEY._replace(key="till"))


def test_failed_call_can_be_retried_under_its_id() -> None:
    node = Node()
    host = node.connect()
    failed = once(node, action="fail")
    host.run_all()
    assert ErrorCode.HANDLER_ERROR == node.failure(failed).code
    once(node)
    host.run_all()
    assert 1 == node.value(STOCK_KEY)


def test_call_without_an_effect_is_deduplicated_too() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    once(node, STOCK, "echo")
    answer(host, one(host))
    once(node, STOCK, "echo")
    assert [] == host.take()


def test_call_to_an_opaque_state_is_applied_once() -> None:
    node = Node()
    host = node.connect(definition(TILL, is_stateful=True, write_level=LOCAL))
    for name, did in (("a", TurnEffects(state=OpaqueState("t", b"1"))), ("b", TurnEffects()), ("c", ())):
        once(node, TILL, "echo", name=name)
        host.answer([(one(host).number, TYPE_URL, b"", did)], [])
        once(node, TILL, "echo", name=name)
        assert [] == host.take()


@pytest.mark.parametrize("is_opaque", [False, True])
def test_retry_gets_the_reply_of_the_first_attempt(*, is_opaque: bool) -> None:
    node = Node()
    host = node.connect(definition(TILL, None if is_opaque else "PNCounter", is_stateful=True))
    node.enlist("a")
    for name, payload in (("short", b"95"), ("long", b"x" * ANSWER_BYTES_MAX)):
        once(node, TILL, "echo", name=name)
        answer(host, one(host), payload)
    short, long = (node.reply(once(node, TILL, "echo", name=name)) for name in ("short", "long"))
    assert [] == host.take()
    assert (TYPE_URL, b"95") == (short.type_url, short.payload)
    assert (TYPE_URL, b"x" * ANSWER_BYTES_MAX) == (long.type_url, long.payload)


def test_id_is_remembered_until_it_expires() -> None:
    node = Node()
    host = node.connect()
    once(node)
    host.run_all()
    node.advance(OPERATION_ID_MS)
    once(node)
    host.run_all()
    assert 2 == node.value(STOCK_KEY)


@pytest.mark.parametrize("is_opaque", [False, True])
def test_id_is_remembered_if_the_clock_was_behind_when_it_arrived(*, is_opaque: bool) -> None:
    node = Node()
    host = node.connect(definition(TILL, None if is_opaque else "PNCounter", is_stateful=True))
    node.enlist("a")
    node.wall_ms -= 3 * OPERATION_ID_MS
    once(node, TILL, "echo")
    host.answer([(one(host).number, TYPE_URL, b"", TurnEffects())], [])
    node.wall_ms += 3 * OPERATION_ID_MS
    once(node, TILL, "echo")
    assert [] == host.take()


def test_a_node_that_has_the_update_knows_its_id() -> None:
    a, b = Node("a"), Node("b")
    first, second = a.connect(), b.connect()
    a.meet(b)
    link(a, b)
    once(a)
    first.run_all()
    a.exchange(b)
    again = once(b)
    assert [] == second.take()
    assert b"0" == b.reply(again).payload


def test_an_id_is_not_passed_on_to_effects_messages_and_routes() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    after = workflow(effects=(effect(NEXT),), route=None)
    node.call(STOCK, "echo", extra=CallExtra({OPERATION_METADATA: "order-7", "trace": "1"}, None))
    answer(host, one(host), after=after)
    assert [{"trace": "1"}] == _metadata(node)
    node.call(STOCK, "echo", extra=CallExtra({OPERATION_METADATA: "order-8", "trace": "2"}, None))
    answer(host, one(host), after=route(RouteKind.PIPE, NEXT))
    (routed,) = _metadata(node)
    assert routed.pop(OPERATION_METADATA).startswith("crdtmesh.route.")
    assert {"trace": "2"} == routed


def _metadata(node: Node) -> list[dict[str, str]]:
    """Takes the turns that are waiting for a host, and returns their metadata."""
    ((columns,),) = node.turns.values()
    node.turns.clear()
    return [dict(extra.metadata) for _, extra in columns.extras]


@pytest.mark.parametrize("name", ["", "x" * 129])
def test_invalid_id_is_refused(name: str) -> None:
    node = Node()
    node.connect()
    failure = node.failure(once(node, name=name))
    assert (ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED) == (failure.code, failure.outcome)
    assert "an operation id of 1 to 128 characters expected" in failure.message


def test_stateless_actor_refuses_operation_ids() -> None:
    node = Node()
    host = node.connect()
    failure = node.failure(once(node, ECHO, "echo"))
    assert ErrorCode.INVALID_REQUEST == failure.code
    assert "no state" in failure.message
    assert [] == host.take()


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("type_name", ["PNCounter", None])
def test_ids_of_tasks_displace_no_id(type_name: str | None) -> None:
    node = Node()
    host = node.connect(definition(TILL, type_name, is_stateful=True))
    node.enlist("a")
    once(node, TILL, "echo")
    answer(host, one(host), b"95")
    for number in range(OPERATION_IDS_PER_KEY_MAX + 2 * PRUNE_EVERY):
        node.call(
            TILL,
            "echo",
            timeout_ms=1_000,
            extra=CallExtra({OPERATION_METADATA: f"task-{number}"}, None, is_durable=True),
        )
        answer(host, one(host))
    assert b"95" == node.reply(once(node, TILL, "echo")).payload
    assert not node.replica.evicted_ids


def test_nested_call_that_was_applied_before_the_upgrade_is_replayed() -> None:
    node = Node()
    host = node.connect()
    once(node, name="old")
    host.run_all()
    metadata = {OPERATION_METADATA: "new", NESTED_METADATA: NestedCall("new", "old").encoded()}
    assert REPLAYED + TYPE_URL == node.reply(node.call(STOCK, "increment", extra=CallExtra(metadata, None))).type_url
    assert 1 == node.value(STOCK_KEY)


@pytest.mark.parametrize("type_name", ["PNCounter", None])
def test_id_of_a_jobs_nested_call_lasts_until_the_job_has_ended(type_name: str | None) -> None:
    node = Node()
    node.enlist("a")
    worker, host = node.connect(definition(ECHO)), node.connect(definition(TILL, type_name, is_stateful=True))
    nested = NestedCall("charge", is_command=True, is_of_job=True).encoded()
    extra = CallExtra({OPERATION_METADATA: "charge", NESTED_METADATA: nested, WAITING_METADATA: ""}, None)
    submit(node)
    running = one(worker)
    node.call(TILL, "echo", extra=extra)
    answer(host, one(host), b"95")

    for _ in range(3):
        node.advance(OPERATION_ID_MS)
    for number in range(PRUNE_EVERY):  # these writes prune the expired ids
        once(node, TILL, "echo", name=f"other-{number}")
        answer(host, one(host), b"1")
    assert b"95" == node.reply(node.call(TILL, "echo", extra=extra)).payload

    finish(worker, running.number)
    for _ in range(3):
        node.advance(OPERATION_ID_MS)
    ids = node.replica.read(ids_key(STOCK_KEY._replace(key=TILL.name)))
    assert ids is None or ids.is_bottom


def test_id_that_a_lost_write_has_recorded_too_is_not_taken_for_another_call() -> None:
    node = Node()
    records = [("family-a", node.wall_ms + 4), ("family-a", node.wall_ms + 8), ("family-b", node.wall_ms + 8)]
    operations = [Operation("add", (record,)) for record in records]
    node.replica.update(ids_key(STOCK_KEY), operations, ticket=None, wall_ms=node.wall_ms)
    assert 2 == len(ids_with_prefix(node.replica.read(ids_key(STOCK_KEY)), "family"))
