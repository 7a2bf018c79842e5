"""Background work runs in bounded steps, yields to requests, and still ends."""

import pytest

from crdtmesh.persistence.base import StateRecord, TrimLog
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey
from crdtmesh.replication.pacing import ROWS_PER_ENTRY, Pacer
from crdtmesh.replication.task_kinds import Timers
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import Mesh, increment

MS_NS = 1_000_000
STEP = 8


def key(number):
    return EntryKey("shop", f"item-{number}", "PNCounter")


class Loop:
    """A pacer with endless tasks, each of whose steps takes `step_ms`."""

    def __init__(self, tasks, step_ms):
        self.timers = Timers()
        self.pacer = Pacer(STEP, self.timers, set())
        self.now_ns = 0
        self.steps = []
        self.step_ms = step_ms
        for task in tasks:
            self.work(task)

    def work(self, task):
        while self.pacer.admits(task, lambda: self.work(task)):
            self.pacer.spend(STEP, now_ns=self.now_ns)
            self.now_ns += self.step_ms * MS_NS
            self.steps.append(task)

    def run(self, ms, *, has_requests):
        while self.now_ns < ms * MS_NS:
            if has_requests:
                self.pacer.on_request(self.now_ns)
            self.pacer.flush(self.now_ns)
            if not self.pacer.is_due:
                self.now_ns = self.timers.due_ns
                self.timers.pop_due(self.now_ns)
        return len(self.steps) * self.step_ms * MS_NS / self.now_ns


def test_idle_node_does_not_pause():
    assert 1 == Loop("a", step_ms=10).run(1_000, has_requests=False)


def test_busy_node_gives_background_work_a_quarter_of_its_time():
    assert 0.25 == pytest.approx(Loop("a", step_ms=10).run(1_000, has_requests=True), abs=0.01)


def test_pause_is_capped_when_passes_are_long():
    assert 0.8 == pytest.approx(Loop("a", step_ms=200).run(10_000, has_requests=True), abs=0.01)


def test_waiting_tasks_take_turns():
    loop = Loop("abc", step_ms=10)
    loop.run(90, has_requests=False)
    assert "abcabcab" == "".join(loop.steps[1:])


@pytest.mark.parametrize(("rows_min", "per_entry"), [(1_000_000, 1), (1, ROWS_PER_ENTRY)])
def test_repair_changes_few_entries_in_each_pass_of_its_receiver(rows_min, per_entry):
    options = ReplicationOptions(step_entries=STEP, repair_rows_min=rows_min)
    mesh = Mesh("ab", options=options)
    for number in range(40 * STEP):
        mesh.update("a", key(number), increment())
    mesh["a"].sync()
    mesh.connect("a", "b")
    changed = []
    for _ in range(40):
        for sender in "ab":
            mesh[sender].sync()
            for message in mesh.take_sent(sender):
                mesh.deliver(sender, message)
        mesh["b"].flush()
        changed.append(len(mesh["b"].of(Changed)) - sum(changed))
    assert mesh.agree()
    assert max(changed) <= (options.repair_chunks_in_flight + 1) * STEP * per_entry


@pytest.mark.slow
def test_long_chain_of_multi_key_events_is_sent_as_a_shard_transfer():
    mesh = Mesh("ab", options=ReplicationOptions(shards=1))
    for start in range(0, 1_100, 60):
        first, *others = map(key, range(start, start + 61))
        update = Update(first, [increment()], others=[(other, [increment()]) for other in others])
        mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)
    mesh["a"].sync()
    mesh.connect("a", "b")
    mesh.settle()
    assert 1 == mesh["b"].replica.counters()["handover.taken"]


def busy_commits(mesh, writes_per_pass, passes):
    """Writes new keys in every millisecond, and returns the records of each commit."""
    node, commits = mesh["a"], []
    for number in range(passes):
        node.replica.at(mesh.now_ns)
        for write in range(writes_per_pass):
            mesh.update("a", key(f"{number}-{write}"), increment())
        mesh.advance(0.001)
        node.flush()
        for group in node.unsynced:
            commits.append(group.records)
            node.disk.apply(group.records)
            node.replica.persisted(group.seq, now_ns=mesh.now_ns)
        node.unsynced.clear()
    return commits


def test_checkpoint_of_a_busy_node_pauses_between_small_slices():
    mesh = Mesh("a", options=ReplicationOptions(checkpoint_log_rows=100, checkpoint_slice_entries=32))
    commits = busy_commits(mesh, 1, 190)
    rows = [sum(type(each) is StateRecord and each.key[:1] == b"e" for each in records) for records in commits]
    slices = [at for at, count in enumerate(rows) if count]
    assert 8 == max(rows)
    assert slices[-1] - slices[0] >= 3 * (len(slices) - 2)
    assert 1 == sum(type(each) is TrimLog for records in commits for each in records)


@pytest.mark.slow
def test_checkpoints_keep_up_with_a_load_that_outpaces_their_paused_slices():
    mesh = Mesh("a", options=ReplicationOptions(checkpoint_log_rows=10, checkpoint_slice_entries=16))
    busy_commits(mesh, 6, 200)
    assert len(mesh["a"].disk.log) < 60


def test_index_that_is_written_in_slices_is_whole_after_a_restart():
    mesh = Mesh("ab", options=ReplicationOptions(shards=1, step_entries=1, checkpoint_log_rows=1))
    for number in range(30):
        mesh.update("a", key(number % 7), increment())
    mesh["a"].sync()
    mesh.update("a", key(0), increment())
    mesh["a"].sync()
    mesh.restart("a")
    assert 31 == len(mesh.shard("a", key(0)).index)
    mesh.connect("a", "b")
    mesh.settle()
