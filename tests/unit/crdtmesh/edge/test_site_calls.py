"""What a client with the role `caller` may do."""

import contextvars

import pytest

from crdtmesh.common.call_metadata import CALL_ID_METADATA, JOB_METADATA, SITE_METADATA
from crdtmesh.common.sites import site_of
from crdtmesh.edge.access import METHODS, Access
from crdtmesh.edge.site_calls import caller_refusal, with_site
from crdtmesh.identity.tokens import TokenEntry, hash_of
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.announcements import Announcements, announcement
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.sdk import Context, System, action, follows
from crdtmesh.testing import ActorTestKit
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, Node, definition

READER = ActorAddress(SYSTEM, "reader")
ORDER = ActorAddress(SYSTEM, "order")
POOL = ActorAddress(SYSTEM, "pool")


def entered(role: str) -> tuple[Access, contextvars.Context]:
    entry = TokenEntry(name="north", role=role, hash=hash_of("token"), expires_s=1)
    access = Access("home", tokens=lambda: {entry.hash: entry}, is_open=False, wall_s=lambda: 0.0)
    context = contextvars.copy_context()
    context.run(access.enter, "crdtmesh.v1.Actors/Invoke", is_local=False, authorization="Bearer token")
    return access, context


def test_caller_may_use_only_the_methods_that_carry_calls() -> None:
    methods = {method.removeprefix("crdtmesh.v1.") for method, roles in METHODS.items() if "caller" in roles}

    calls = {"Actors/Invoke", "Actors/InvokeStream", "contract", "http/invoke"}
    assert calls | {"Actors/Probe", "Cluster/Members", "Multiplex/Unary", "Shortcuts/Open"} == methods


@pytest.mark.parametrize(
    ("actor", "action", "extra", "code"),
    [
        (ECHO, "echo", None, None),
        (ECHO, "echo", CallExtra({}, None, scheduled_ms=1), None),
        (ActorAddress(SYSTEM, "order-1", "order"), "echo", None, None),
        (POOL, "echo", None, None),
        (READER, "get", None, None),
        (ActorAddress("far", "desk"), "echo", None, None),
        (ECHO, "get", None, ErrorCode.FORBIDDEN),
        (ActorAddress("far", "desk"), "GetState", None, ErrorCode.FORBIDDEN),
        (ActorAddress(SYSTEM, "not-yet-hosted"), "get", None, ErrorCode.FORBIDDEN),
        (READER, "crdtmesh.rebuild", None, ErrorCode.FORBIDDEN),
        (ECHO, "\x1fcancel", CallExtra({}, None, scheduled_ms=1), ErrorCode.FORBIDDEN),
        (ECHO, "echo", CallExtra({JOB_METADATA: "1"}, None), ErrorCode.FORBIDDEN),
        (ECHO, "echo", CallExtra({CALL_ID_METADATA: "1"}, None, scheduled_ms=1), ErrorCode.FORBIDDEN),
        (ECHO, "a_view", None, ErrorCode.UNKNOWN_ACTION),
        (ActorAddress(SYSTEM, "not-yet-hosted"), "echo", None, ErrorCode.UNKNOWN_ACTOR),
    ],
)
def test_caller_may_call_only_declared_actions(
    actor: ActorAddress, action: str, extra: CallExtra | None, code: ErrorCode | None
) -> None:
    node = Node(remote_systems=("far",))
    reader = definition(READER, actions=frozenset({"get", "crdtmesh.rebuild"}))
    node.connect(definition(ECHO), reader, definition(ORDER, kind=Kind.UNNAMED), definition(POOL, kind=Kind.POOLED))
    access, context = entered("caller")

    refusal = context.run(caller_refusal, node.runtime, access, actor, action, extra)

    assert code is (None if refusal is None else refusal.code)


@pytest.mark.parametrize("role", ["caller", "client"])
def test_client_cannot_pose_as_another_site(role: str) -> None:
    south = site_of("south", "mesh")
    _, context = entered(role)

    extra = context.run(with_site, CallExtra({SITE_METADATA: south}, None))

    assert site_of("north", south) == extra.metadata[SITE_METADATA]


async def test_caller_cannot_invoke_a_method_that_has_only_follows() -> None:
    system = System(SYSTEM)

    @system.actor("reader", state=dict)
    class Sales:
        @follows("order")
        def count(self, ctx: Context, event: dict) -> None: ...

        @action
        @follows("order")
        def correct(self, ctx: Context, event: dict) -> None: ...

    async with ActorTestKit.running(system) as kit:
        runtime = kit._node.engine.runtime

        def refusal(role: str, name: str) -> ErrorCode | None:
            access, context = entered(role)
            found = context.run(caller_refusal, runtime, access, READER, name, None)
            return None if found is None else found.code

        assert ErrorCode.FORBIDDEN is refusal("caller", "count")
        assert refusal("caller", "correct") is None
        assert refusal("client", "count") is None

        at_peer = Announcements("b")
        at_peer.set_entry("a", announcement(b"1", runtime.reports.offers()).arguments[0])
        at_peer.set_live({"a": b"1".hex()})
        assert [{"count"}] == [offer.event_only for offer in at_peer.offers()["a"]]
