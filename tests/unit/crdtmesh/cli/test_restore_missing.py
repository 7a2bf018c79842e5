"""`state restore --only-missing` is interrupted, runs beside writers, and meets an old node."""

from contextlib import contextmanager
from itertools import count
from unittest import mock

import pytest

from crdtmesh.cli.state import restore_plans
from crdtmesh.cli.state.missing_entries import MARKER_SYSTEM, MissingEntry
from crdtmesh.cli.state.restored_entries import Restorer
from crdtmesh.crdts.reverting import is_same, revert
from crdtmesh.node.data.backup_entries import SavedEntry
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk import Operation, System, YDocument, action
from crdtmesh.testing import simulated

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:no handler or program ran")]
system = System("shop")


@system.actor("till", state=dict, write="local")
class Till:
    @action
    def read(self, ctx) -> dict:
        return ctx.state


LARGE = {
    **dict.fromkeys(("ORSet", "GSet", "RWSet"), tuple("abcdefg")),
    "LWWMap": dict.fromkeys("abcdefg", 1),
    "PNCounterMap": {key: number % 2 for number, key in enumerate("abcdefg")},  # a zero takes two operations
    "JsonDocument": {key: {"sizes": [1]} for key in "abcdefg"},
    "ORMultiMap": dict.fromkeys("abcdefg", (1,)),
    **{kind: {key: {"ExactCounter": 1, "ORSet": (1,)} for key in "abc"} for kind in ("ORMap", "RWMap", "UWMap")},
}
# The saved value, and what a writer stores meanwhile.
RIVALS = {
    **dict.fromkeys(("LWWRegister", "FWWRegister"), ("old", "new")),
    **dict.fromkeys(("LWWMap", "JsonDocument"), ({"tea": "old"}, {"tea": "new"})),
    "ORMap": ({"tea": {"LWWRegister": "old"}}, {"tea": {"LWWRegister": "new"}}),
}


@pytest.fixture(autouse=True)
def small_updates(monkeypatch):
    monkeypatch.setattr(restore_plans, "_OPERATIONS_MAX", 3)


async def restore(client, kind, value, key="", *, only_missing=True):
    flags = dict.fromkeys(("has_lifetime", "has_ballot", "is_projection"), False)
    saved = SavedEntry(EntryKey("shop", key or kind, kind), value, None, None, record=None, **flags)
    return await Restorer(client, "local", only_missing, is_dry_run=False).restore(saved)


async def read(client, key):
    return (await client.state.get("shop", key)).value


@contextmanager
def interrupted(after):
    write, numbers = MissingEntry._write, count(1)

    async def write_and_stop(entry, update):
        is_changed = await write(entry, update)
        if next(numbers) == after:
            raise InterruptedError
        return is_changed

    with mock.patch.object(MissingEntry, "_write", write_and_stop), pytest.raises(InterruptedError):
        yield


@simulated(system, seeds=1, count=1)
async def test_next_run_completes_an_entry_after_any_update(cluster):
    client = cluster.client()
    for kind, value in LARGE.items():
        for after in (1, 2, 3):
            await client.state.delete("shop", kind)
            with interrupted(after):
                await restore(client, kind, value)
            assert "created" == (await restore(client, kind, value)).action
            assert is_same(value, await read(client, kind)), kind
            assert "unchanged" == (await restore(client, kind, value)).action
    assert [] == [entry async for entry in client.state.list(MARKER_SYSTEM)]


@simulated(system, seeds=1, count=1)
async def test_continuation_keeps_later_changes_and_needs_the_same_backup(cluster):
    client, value = cluster.client(), dict.fromkeys("abcdefg", 1)
    with interrupted(2):
        await restore(client, "LWWMap", value)
    await client.state.update("shop", "LWWMap", "LWWMap", [Operation("remove", ("a",)), Operation("put", ("g", 2))])
    assert ["LWWMap"] == [entry.key async for entry in client.state.list("shop")]
    assert "failed" == (await restore(client, "LWWMap", value | {"h": 1})).action
    await restore(client, "LWWMap", value)
    assert dict.fromkeys("bcdef", 1) | {"g": 2} == await read(client, "LWWMap")


@simulated(system, seeds=1, count=1)
async def test_large_document_is_split_and_completed(cluster):
    client = cluster.client()
    pieces = [b"\x01\x01%c\x00\x04\x01\x01t\x02hi\x00" % editor for editor in range(1, 8)]  # each writes "hi"
    operations = [Operation("clear"), *(Operation("merge", (piece,)) for piece in pieces)]
    entry = MissingEntry(client.state, EntryKey("shop", "page", "YDocument"), operations, "local", lambda: 0)
    with interrupted(2):
        await entry.create()
    await entry.resume(is_dry_run=False)
    assert "hi" * 7 == str(YDocument(await read(client, "page")).text("t"))


@simulated(system, seeds=1, count=1)
async def test_write_after_the_read_keeps_its_value_and_its_ttl(cluster):
    client, write = cluster.client(), Restorer._write

    async def write_second(restorer, saved, *rest):
        kind = saved.key.type_name
        await client.state.update(*saved.key, revert(kind, None, RIVALS[kind][1]), ttl=60)
        return await write(restorer, saved, *rest)

    for kind, (old, new) in RIVALS.items():
        with mock.patch.object(Restorer, "_write", write_second):
            assert "unchanged" == (await restore(client, kind, old)).action
        assert new == await read(client, kind)
        assert (await client.state.get("shop", kind)).expires_at
    await cluster.advance(61)
    for kind, (old, _) in RIVALS.items():
        assert "created" == (await restore(client, kind, old)).action
        assert old == await read(client, kind)
    assert "created" == (await restore(client, "LWWRegister", {"count": 1}, "till")).action
    assert {"count": 1} == await client.invoke("shop", "till", "read")


@simulated(system, seeds=1, count=3)
async def test_write_that_the_node_has_not_seen_wins(cluster):
    alone, other = cluster.client("n1"), cluster.client("n2")
    await other.state.swap("shop", "first", 1)
    cluster.partition("n1")
    await cluster.advance(10)
    await other.state.swap("shop", "seat", "new")
    for kind, (old, new) in RIVALS.items():
        await other.state.update("shop", kind, kind, revert(kind, None, new))
        await cluster.advance(1)
        assert "created" == (await restore(alone, kind, old)).action
    await restore(alone, "LWWRegister", "old", "seat")
    await cluster.recover()
    await cluster.advance(20)
    assert {kind: new for kind, (_, new) in RIVALS.items()} == {kind: await read(alone, kind) for kind in RIVALS}
    assert "new" == await read(alone, "seat")


@simulated(system, seeds=1, count=1)
async def test_text_and_very_large_key_cause_a_warning(cluster):
    client, kind, value = cluster.client(), "ORMap", {"a": {"ORSet": LARGE["ORSet"]}}
    assert (await restore(client, "Text", "old")).may_overwrite

    assert (await restore(client, kind, value)).may_overwrite
    assert is_same(value, await read(client, kind))
    await client.state.delete("shop", kind)
    with interrupted(1):
        await restore(client, kind, value)
    assert "without --only-missing" in (await restore(client, kind, value)).reason
    await restore(client, kind, value, only_missing=False)
    assert "unchanged" == (await restore(client, kind, value)).action
