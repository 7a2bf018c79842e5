"""The index finds, lists and counts the calls of jobs, which it stores without their keys."""

from crdtmesh.common.call_metadata import CALL_ID_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.delivery.call_index import CallIndex
from crdtmesh.runtime.durable.jobs.records import call_key_of
from crdtmesh.runtime.durable.tasks.task import ScheduledCall, time_of
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state.durable_calls import CallDetails, CallKind
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, Node

FIRST, REPEATED, NAMED = call_key_of("j1", 0), call_key_of("j1", 5_000), call_key_of("j2", 7)


def find(key):
    metadata = {CALL_ID_METADATA: "name"} if key == NAMED else {}
    return ScheduledCall(key, ECHO, "echo", "", b"", metadata, None, CallDetails(CallKind.JOB))


def test_calls_of_jobs_are_found_listed_and_counted_once():
    index = CallIndex(find, [FIRST, REPEATED, NAMED])
    assert {FIRST, REPEATED} == set(index.keys("j1"))
    for key in (FIRST, REPEATED, NAMED):
        index.changed(key, is_stored=True)
    assert [FIRST, REPEATED, NAMED] == sorted(key for key, _ in index.items())
    assert ([NAMED], []) == (index.named(SYSTEM, "name"), index.named(SYSTEM, "j1"))
    assert [3] == list(index.totals().values())


def test_removing_one_call_of_a_job_leaves_its_other_call():
    for gone, left in ((FIRST, REPEATED), (REPEATED, FIRST)):
        index = CallIndex(find, [FIRST, REPEATED])
        index.totals()
        index.changed(gone, is_stored=False)
        assert (left,) == index.keys("j1")
        index.changed(left, is_stored=False)
        assert ((), [], {}) == (index.keys("j1"), list(index.items()), index.totals())


def test_counts_are_right_before_the_runtime_has_handled_a_removal():
    node = Node()
    node.lose(node.connect())
    for _ in range(2):
        node.call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=node.wall_ms))
    node.advance(100)
    removed = next(node.replica.keys("_mesh", "schedule\x1f"))
    node.replica.update(removed, [Operation("clear")], ticket=None, wall_ms=node.wall_ms)
    assert [0] == [count.delayed for count in node.runtime.calls.counts()]


def test_keys_after_a_key_are_in_order_and_follow_changes():
    names = ("a", "a\0", "a\0\0", "a\0\1", "a\1", "é", "\U0001f600")
    others = [EntryKey(system, name, "T") for system in ("s", "s2") for name in names]
    stored = {FIRST, *others[::2]}
    index, group = CallIndex(find, stored), (CallKind.JOB, ECHO, "echo")
    for key in (REPEATED, NAMED, *others, FIRST):
        for after in (EntryKey("", "", ""), FIRST, *others):
            assert sorted(each for each in stored if each > after) == list(index.keys_after(group, after))
        assert sorted((time_of(each), each) for each in stored) == list(index.earliest(group))
        assert sorted(stored) == [each for each, _ in index.items_of(ECHO.name)]
        stored ^= {key}
        index.changed(key, is_stored=key in stored)
