"""Small requests that would cost a node far more than their size: each has a limit, and stored data stays readable."""

import base64
import json

import pytest

from crdtmesh.common.call_metadata import KEYS_MAX
from crdtmesh.common.json_depth import JSON_DEPTH_MAX
from crdtmesh.crdts import JSON_DOCUMENT, InvalidOperation, Operation, ReplicaTable, State
from crdtmesh.crdts.json import json_places
from crdtmesh.crdts.json.json_places import PLACES_MAX
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update, require_size
from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.sdk.entries.json_values import payload_json, plain_json
from crdtmesh.sdk.entries.read_values import JsonState
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire import payloads

system = System("shop")


@system.actor("desk")
class Desk:
    @action
    def count(self, ctx: Context) -> int:
        return len(ctx.metadata)


def keys(count):
    return dict.fromkeys(map(str, range(count)), "")


@pytest.mark.parametrize(
    "send",
    [
        lambda kit, metadata: kit.invoke("shop", "desk", "count", metadata=metadata),
        lambda kit, metadata: kit.send("shop", "desk", "count", metadata=metadata, delay=60),
        lambda kit, metadata: kit.submit("shop", "desk", "count", metadata=metadata),
        lambda kit, metadata: kit.schedule("shop", "desk", "count", cron="@daily", metadata=metadata),
    ],
    ids=["call", "durable call", "job", "schedule"],
)
async def test_call_with_too_many_keys_of_metadata_fails_alone(send):
    async with ActorTestKit.running(system) as kit:
        with pytest.raises(CallError, match=f"at most {KEYS_MAX} keys") as refused:
            await send(kit, keys(KEYS_MAX + 1))
        assert "not_applied" == refused.value.outcome
        assert KEYS_MAX == await kit.invoke("shop", "desk", "count", metadata=keys(KEYS_MAX))


def document():
    return State(JSON_DOCUMENT, ReplicaTable(), replica_id=b"a" * 16)


@pytest.mark.parametrize(
    "operation",
    [
        Operation("set", (["k"], [0] * PLACES_MAX)),
        Operation("set", ([], {"k": [[]] * PLACES_MAX})),
        Operation("update", ([], {"k": [[""] * 500] * 500})),
        Operation("insert", (["k"], 0, [0] * PLACES_MAX)),
        Operation("extend", (["k"], [0] * (PLACES_MAX + 1))),
    ],
    ids=lambda operation: operation.name,
)
def test_operation_with_too_many_places_is_refused(operation):
    state = document()
    with pytest.raises(InvalidOperation, match=f"at most {PLACES_MAX} objects, lists and scalars"):
        state.apply(operation)
    assert {} == state.value


def test_update_of_several_documents_has_one_limit_for_all():
    half = [Operation("set", (["k"], [[]] * (PLACES_MAX // 2)))]
    first, second = (EntryKey("shop", name, "JsonDocument") for name in "ab")
    with pytest.raises(LimitExceeded, match="objects, lists and scalars"):
        require_size(Update(first, half, others=[(second, half)]))


@pytest.mark.stand_in
def test_document_above_the_limit_is_read_and_changed_but_does_not_grow(monkeypatch):
    written, state = document(), document()
    written.apply(Operation("set", ([], {"name": "a", "rows": [0] * 20})))
    monkeypatch.setattr(json_places, "PLACES_MAX", 10)
    state.join_encoded(written.encode())
    assert written.value == state.value
    for name, *arguments in (("set", ["name"], "b"), ("update", [], {"name": "c"}), ("delete", ["rows", 0])):
        state.apply(Operation(name, tuple(arguments)))
    with pytest.raises(InvalidOperation, match="at most 10"):
        state.apply(Operation("insert", (["rows"], 0, 1)))
    state.apply(Operation("set", (["rows"], [1] * 7)))
    state.apply(Operation("insert", (["rows"], 0, 1)))
    assert {"name": "c", "rows": (1,) * 8} == state.value


def nested(depth):
    value = {"é": [1.5, None], "b": '"'}
    for _ in range(depth - 2):
        value = {"k": value}
    return value


SHOWN = {
    "payload": payload_json,
    "state": lambda value: plain_json(JsonState(value, payloads.JSON_TYPE_URL, {})),
    "stored state": lambda value: plain_json((*payloads.encode(value), {})),
}


@pytest.mark.parametrize("show", SHOWN.values(), ids=SHOWN)
@pytest.mark.parametrize("depth", [JSON_DEPTH_MAX + 1, 700])
def test_value_that_is_too_deep_is_shown_as_its_bytes(show, depth):
    shown = json.loads(json.dumps(show(nested(depth))))
    assert nested(depth) == payloads.decode(shown["@type"], base64.b64decode(shown["base64"]))


@pytest.mark.parametrize("show", SHOWN.values(), ids=SHOWN)
def test_value_at_the_limit_of_depth_is_shown_as_json(show):
    shown = json.loads(json.dumps(show(nested(JSON_DEPTH_MAX))))
    assert nested(JSON_DEPTH_MAX) == shown.get("value", shown)
