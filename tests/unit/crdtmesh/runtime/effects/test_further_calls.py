"""Every origin of a call, combined with every kind of further call that its turn can make."""

import pytest

from crdtmesh.common.call_metadata import ATTEMPT_METADATA, HEIRS, JOB_METADATA, TICK_METADATA, WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA, WRITE_LEVEL_METADATA
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel, Follow
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import CallExtra, CallFailure, TurnEffects
from crdtmesh.runtime.origins import Origin, origin_of
from crdtmesh.runtime.state.history.recording import Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.turns.outbox import outbox_calls
from crdtmesh.runtime.workflow import Broadcast, Invocation, Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import CALLER, SYSTEM, TYPE_URL, definition

SOURCE, FIRST, TARGET = (ActorAddress(SYSTEM, name) for name in ("source", "first", "target"))
RETRIES = (("echo", RetryPolicy(3, 100, 100)),)
USERS = {"tenant": "north", "traceparent": "00-1-2-01"}
FURTHER = {
    "effect": Origin.PLAIN,
    "durable effect": Origin.TASK,
    "job": Origin.JOB,
    "pipe": Origin.ROUTE,
    "forward": Origin.ROUTE,
    "nested": Origin.NESTED,
}


class Chain:
    """`FIRST` gets a call of one origin, and calls `TARGET`, whose handler fails once. Clients retry a failure."""

    def __init__(self, origin, further, nodes):
        self.origin, self.further = origin, further
        self.cluster = Cluster(nodes)
        self.node, self.entry = self.cluster["a"], self.cluster[nodes[-1]]
        follows = (Follow("echo", "source", True),) if origin is Origin.EVENT else ()
        self.host = self.node.connect(
            definition(SOURCE, is_stateful=True, history_ms=86_400_000),
            definition(FIRST, is_stateful=origin is not Origin.JOB, retries=RETRIES, follows=follows),
        )
        self.target_host = self.entry.connect(definition(TARGET, is_stateful=further != "job", retries=RETRIES))
        self.at_first, self.at_target = [], []
        self.nested = {}
        self.cluster.run(500)

    def run(self):
        call = self._call()
        for _ in range(40):
            self.cluster.run(250)
            self._serve()
            if isinstance(self.entry.outcome(call), CallFailure):
                call = self._call()

    def _call(self):
        metadata = {**USERS, WRITE_LEVEL_METADATA: "all", TICK_METADATA: "noon"}
        metadata[JOB_METADATA if self.origin is Origin.JOB else OPERATION_METADATA] = "order-7"
        if self.origin is Origin.NESTED:
            metadata[WAITING_METADATA] = ""
        due_ms = self.entry.wall_ms if self.origin in (Origin.TASK, Origin.JOB) else 0
        actor = SOURCE if self.origin in (Origin.ROUTE, Origin.EVENT) else FIRST
        return self.entry.call(actor, "echo", extra=CallExtra(metadata, None, scheduled_ms=due_ms))

    def _serve(self):
        for turn in self.host.take():
            if turn.actor == FIRST:
                self._first(turn)
            elif self.origin is Origin.ROUTE:
                end(self.host, turn, routing(RouteKind.FORWARD, FIRST))
            else:
                end(self.host, turn, TurnEffects(state=OpaqueState("t", b"1"), events=[Emitted("Put", TYPE_URL, b"")]))
        for turn in self.target_host.take():
            self.at_target.append(turn.extra)
            end(self.target_host, turn, fails=len(self.at_target) == 1)
        for call in list(self.nested):
            if (outcome := self.node.outcome(call)) is not None:
                end(self.host, self.nested.pop(call), fails=isinstance(outcome, CallFailure))

    def _first(self, turn):
        self.at_first.append(turn.extra)
        if self.further == "nested":
            extra = CallExtra({WAITING_METADATA: "", OPERATION_METADATA: "derived by the host"}, FIRST)
            self.nested[self.node.call(TARGET, "echo", extra=extra)] = turn
        elif self.further in ("pipe", "forward"):
            end(self.host, turn, routing(RouteKind[self.further.upper()], TARGET))
        else:
            metadata = {JOB_METADATA: "further"} if self.further == "job" else {}
            due_ms = 0 if self.further == "effect" else self.node.wall_ms
            effect = Invocation(TARGET, "echo", TYPE_URL, b"", True, None, metadata, due_ms, ())
            end(self.host, turn, TurnEffects(workflow=Workflow((effect,), None, None)))


def routing(kind, actor):
    return TurnEffects(workflow=Workflow((), None, Route(kind, actor.name, "echo", ())))


def end(host, turn, changes=(), *, fails=False):
    if fails:
        host.answer([], [(turn.number, "it broke", ErrorCode.HANDLER_ERROR)])
    else:
        host.answer([(turn.number, TYPE_URL, b"", changes)], [])


@pytest.mark.slow
@pytest.mark.parametrize("nodes", ["a", pytest.param("ab", marks=pytest.mark.slow)])
@pytest.mark.parametrize("further", FURTHER)
@pytest.mark.parametrize("origin", Origin)
def test_further_call_has_its_own_identity_and_is_applied_once_after_a_failure(origin, further, nodes):
    chain = Chain(origin, further, nodes)
    chain.run()

    is_route = FURTHER[further] is Origin.ROUTE
    assert {origin} == {origin_of(extra) for extra in chain.at_first}
    expected = Origin.TASK if is_route and origin is Origin.EVENT else FURTHER[further]
    assert {expected} == {origin_of(extra) for extra in chain.at_target}
    # Nobody retries a plain effect.
    is_lost = further == "effect"
    assert (0 if is_lost else 1) == len(chain.at_target[1:])
    runs_again = further == "nested" or (is_route and origin is Origin.JOB)
    assert (2 if runs_again else 1) == len(chain.at_first)

    (operation_id,) = {extra.metadata.get(OPERATION_METADATA) for extra in chain.at_target}
    assert chain.at_first[0].metadata[OPERATION_METADATA] != operation_id
    assert is_lost == (operation_id is None)
    assert operation_id is None or is_route == operation_id.startswith("crdtmesh.route.")
    metadata = chain.at_target[0].metadata
    assert ATTEMPT_METADATA not in metadata
    if further == "nested":
        assert {WAITING_METADATA, OPERATION_METADATA} == metadata.keys()
    elif origin is Origin.EVENT:
        assert "1" == metadata["crdtmesh.event.place"]
    else:
        assert USERS == {key: text for key, text in metadata.items() if key not in HEIRS}
        assert ("all" if is_route else "majority") == metadata[WRITE_LEVEL_METADATA]
        assert is_route == (TICK_METADATA in metadata)


def test_projections_routes_start_in_the_order_of_its_events():
    chain = Chain(Origin.EVENT, "forward", "a")
    chain.node.call(SOURCE, "echo")
    (turn,) = chain.host.take()
    end(chain.host, turn, TurnEffects(state=OpaqueState("t", b"0"), events=[Emitted("Put", TYPE_URL, b"")] * 8))
    chain.run()

    places = [int(extra.metadata["crdtmesh.event.place"]) for extra in chain.at_target]
    assert 2 == places.count(1)
    assert list(range(1, 10)) == list(dict.fromkeys(places))


@pytest.mark.slow
def test_projections_large_pipes_are_all_retried_although_they_do_not_fit_into_its_state_together():
    chain = Chain(Origin.EVENT, "pipe", "abc")
    chain.node.call(SOURCE, "echo")
    chain.cluster.run(250)
    (turn,) = chain.host.take()
    end(chain.host, turn, TurnEffects(state=OpaqueState("t", b"0"), events=[Emitted("Put", TYPE_URL, b"")] * 4))
    places = []
    for _ in range(20):
        chain.cluster.run(250)
        while turns := chain.host.take():  # no majority confirms a write in between
            results = [(each.number, TYPE_URL, bytes(1_200_000), routing(RouteKind.PIPE, TARGET)) for each in turns]
            chain.host.answer(results, [])
        for turn in chain.target_host.take():
            places.append(int(turn.extra.metadata["crdtmesh.event.place"]))
            end(chain.target_host, turn, fails=len(places) == 1)

    assert [1, 1, 2, 3, 4] == sorted(places)
    assert FIRST not in [event.actor for event in chain.node.events if isinstance(event, OneWayCallFailed)]


@pytest.mark.stand_in
def test_failure_of_a_projections_route_that_is_too_large_to_store_is_reported(monkeypatch):
    monkeypatch.setattr(outbox_calls, "EVENT_ROUTE_BYTES_MAX", -1)
    chain = Chain(Origin.EVENT, "pipe", "a")
    chain.run()

    assert [FIRST] == [event.actor for event in chain.node.events if isinstance(event, OneWayCallFailed)]


@pytest.mark.slow
@pytest.mark.parametrize("nodes", ["a", pytest.param("ab", marks=pytest.mark.slow)])
@pytest.mark.parametrize("publisher", ["client", "stateless", "opaque", "crdt"])
def test_trace_reaches_the_subscriber_of_a_durable_message_in_every_attempt(publisher, nodes):
    cluster, trace = Cluster(nodes), f"00-{'a' * 32}-{'b' * 16}-01"
    node, message = cluster["a"], Broadcast("orders", "", TYPE_URL, b"", is_durable=True)
    source = (
        definition(SOURCE, "ORSet") if publisher == "crdt" else definition(SOURCE, is_stateful=publisher == "opaque")
    )
    host = node.connect(source)
    subscriber = cluster[nodes[-1]].connect(definition(TARGET, channels=(Channel("orders", "echo"),)))
    cluster.run(500)
    if publisher == "client":
        node.runtime.publishing.send(CALLER, 99, SYSTEM, message, traceparent=trace)
    else:
        node.call(SOURCE, "echo", extra=CallExtra({"traceparent": trace}, None))
    seen = []
    for _ in range(20):
        cluster.run(250)
        for turn in host.take():
            end(host, turn, TurnEffects(workflow=Workflow((), message, None)))
        for turn in subscriber.take():
            end(subscriber, turn, fails=not seen)
            seen.append(turn.extra.metadata.get("traceparent"))

    assert [trace, trace] == seen
