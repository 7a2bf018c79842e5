"""The marks, the clock and the limits of streams, on replicas that are driven by hand."""

import random

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import CursorRefused, LimitExceeded, StreamFull
from crdtmesh.replication.streams import layout, reading, removal, retries, segments, streams, sweep
from crdtmesh.replication.streams.appending import chunks_of
from crdtmesh.replication.streams.cursors import parse_cursor
from crdtmesh.replication.streams.following import GAP_WAIT_NS, Follower
from crdtmesh.replication.streams.layout import DAY_MS, HOUR_MS
from crdtmesh.replication.streams.reading import Page, Selection
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import Mesh, pushes

HEAD = layout.head_key("farm", "soil")
END_MS = segments.AT_MS_MAX + 1


class Farm:
    """Replicas that exchange nothing until `sync`. A record's value is also its time."""

    def __init__(self, *names):
        self.mesh = Mesh(names)
        self.names = names

    def sync(self, a="a", b="b"):
        self.mesh.connect(a, b)
        for _ in range(20):
            self.mesh.drain()
            if self.mesh.digests(a) == self.mesh.digests(b):
                break
            self.mesh.advance()
        assert self.mesh.digests(a) == self.mesh.digests(b)
        self.mesh.disconnect(a, b)

    def index(self, name):
        self.mesh[name].flush()
        index = self.mesh[name].replica.streams.index(HEAD)
        index.refresh()
        return index

    def append(self, name, numbers, *, retention_ms=0, wall_ms=0, key="", request=b""):
        chunks = chunks_of([segments.row_of(number, key, number) for number in numbers], request)
        self.mesh[name].replica.streams.append(
            HEAD, chunks, retention_ms=retention_ms, operation_id="", now_ns=0, wall_ms=self.mesh.wall_ms + wall_ms
        )

    def trim(self, name, before_ms=END_MS, after_ms=END_MS):
        self.index(name)
        return sum(self.mesh[name].replica.streams.trimming(HEAD, before_ms, after_ms))

    def writer(self, name):
        def write(parts):
            self.mesh[name].replica.apply(Update(*parts[0], parts[1:]), wall_ms=self.mesh.wall_ms)
            self.index(name)

        return write

    def sweep(self, name, passed_ms, *, is_everyone_back=True, stop=sweep.NO_STOP):
        index = self.index(name)
        settled_ms = index.head.clock_ms if is_everyone_back else 0
        list(sweep.sweeping(index, self.writer(name), passed_ms, name, settled_ms, stop))

    def read(self, name, *, key=None, since_ms=0, until_ms=END_MS, last=0):
        found, token = [], ""
        while True:
            page = Page(self.index(name), Selection(key, since_ms, until_ms, last), token)
            list(page.reading())
            found += [segments.unpacked(record[5]) for record in page.records]
            if not (token := page.next_token):
                return found

    def follow(self, name, cursor="", **facts):
        """Returns the values, the number of missing records, and the cursor."""
        follower, found, missing = Follower(HEAD, cursor), [], 0
        while (batch := follower.take(self.index(name), 0, **facts)) is not None:
            found += [segments.unpacked(record[5]) for record in batch.records]
            missing, cursor = missing + batch.missing, batch.cursor
        return found, missing, cursor


def test_stored_layout_stays_as_released():
    farm = Farm("a")
    farm.append("a", [5, 7], retention_ms=DAY_MS, key="k")
    farm.trim("a", before_ms=6)
    (block,) = farm.index("a").blocks.values()
    writer = f"a/86400000/0/{block.writer.id}"
    data = b"\x00\x93\x92\x05\x02\x92\xa1k\xa1k\x92\xc4\x01\x05\xc4\x01\x07"

    assert ("farm", f"soil\0stream/{writer}/0", "LWWMap") == block.key
    assert {"0-1": (5, 7, farm.mesh.wall_ms, data)} == farm.mesh.value("a", block.key)
    farm.sweep("a", 9)
    farm.sweep("a", 1)
    assert {"clock": (10, "a"), f"{writer}/0-0": (9,)} == farm.mesh.value("a", HEAD)
    assert {"1-1", "arrived"} == farm.mesh.value("a", block.key).keys()
    assert (1, 10, "a") == farm.mesh.value("a", block.key)["arrived"]


def test_stored_receipts_and_stops_stay_as_released():
    farm = Farm("a")
    request = retries.request_digest(HEAD, "bill-7", 0, [(5, "k", {"b": 1, "a": [2.0]})])
    farm.append("a", [5, 7], request=request)
    farm.sweep("a", 9, stop=sweep.Stop(100, 1_000))
    (block,) = farm.index("a").blocks.values()
    digest = bytes.fromhex("dee7b210a282de06e004b679a42972ae")

    assert (digest + bytes(8) + (1).to_bytes(8) + bytes(8),) == farm.mesh.value("a", block.key)["appends/0"]
    assert {"clock": (9, "a"), "stops": (100, 1_000, "a")} == farm.mesh.value("a", HEAD)


def test_append_on_both_sides_is_read_and_followed_once_after_seals():
    farm = Farm("a", "b")
    for name, first in (("a", 5_000), ("b", 6_000)):
        farm.append(name, [first])
        farm.append(name, range(1_500), request=b"bill")
        farm.append(name, [first + 1])
    early, _, cursor = farm.follow("b")
    farm.sync()
    for _ in range(2):
        farm.sweep("a", HOUR_MS)
    expected = [*range(1_500), 5_000, 5_001, 6_000, 6_001]

    assert expected == farm.read("a") == farm.read("b")
    assert expected == sorted(farm.follow("a")[0])
    assert expected == sorted(early + farm.follow("a", cursor)[0])


def test_cursor_moves_past_a_second_copy_so_that_it_stays_skipped_once_the_first_is_removed():
    farm = Farm("a", "b")
    for name in farm.names:
        farm.append(name, [1], request=b"bill")
    _, _, cursor = farm.follow("a")
    follower = Follower(HEAD, cursor)
    follower.take(farm.index("a"), 0)
    farm.sync()
    batch = follower.take(farm.index("a"), 0)
    first = [block for block in farm.index("a").blocks.values() if block.writer.node == "a"]
    removal.remove_blocks(farm.index("a"), farm.writer("a"), first)

    assert [] == batch.records
    assert ([], 0) == farm.follow("a", batch.cursor)[:2]


def test_second_copy_after_a_gap_does_not_let_later_records_pass_the_gap():
    farm = Farm("a", "b")
    farm.append("b", [1], request=b"bill")
    _, _, cursor = farm.follow("b")
    farm.append("a", [0])
    farm.append("a", [1], request=b"bill", wall_ms=2 * HOUR_MS)
    farm.append("a", [2], wall_ms=2 * HOUR_MS)
    later = max(farm.index("a").blocks.values(), key=lambda block: block.spans)
    farm.mesh.update("b", later.key, *[Operation("put", item) for item in farm.mesh.value("a", later.key).items()])

    assert [] == farm.follow("b", cursor)[0]
    farm.sync()
    assert [0, 2] == farm.follow("b", cursor)[0]


def test_greater_copy_is_read_once_the_lesser_is_removed():
    farm = Farm("a", "b")
    farm.append("a", [5 * DAY_MS], request=b"bill")
    farm.append("b", [1])
    farm.append("b", [5 * DAY_MS], request=b"bill")
    farm.append("b", [9 * DAY_MS])
    farm.sync()
    assert [5 * DAY_MS] == farm.read("b", since_ms=2, until_ms=6 * DAY_MS)
    index = farm.index("b")
    lesser = [block for block in index.blocks.values() if block.writer.node == "a"]
    removal.remove_blocks(index, farm.writer("b"), lesser)

    assert [5 * DAY_MS] == farm.read("b", since_ms=2, until_ms=6 * DAY_MS)


def test_receipts_count_toward_the_size_and_go_with_their_records():
    farm, plain = Farm("a"), Farm("a")
    farm.append("a", [1], request=b"bill")
    plain.append("a", [1])
    digest = retries.part_digest(b"bill", 0, 1)

    assert 120 == farm.index("a").size_bytes - plain.index("a").size_bytes
    assert 1 == len(farm.index("a").copies(digest, 0))
    farm.trim("a")
    assert 0 == farm.index("a").size_bytes
    assert [] == farm.mesh["a"].replica.streams._receipts.find(digest, 0)


@pytest.mark.parametrize("seed", range(4))
def test_trim_removes_exactly_the_records_outside_two_times(seed):
    dice, farm, times = random.Random(seed), Farm("a"), []
    for block in range(40):
        added = [dice.randrange(100) if dice.random() < 0.2 else 2 * block + 10 for _ in range(5)]
        farm.append("a", added, wall_ms=2 * HOUR_MS * block)
        times += added
    _, _, cursor = farm.follow("a", "")
    kept = sorted(each for each in times if 30 <= each <= 70)

    assert len(times) - len(kept) == farm.trim("a", 30, 70)
    assert kept == farm.read("a")
    farm.sweep("a", HOUR_MS)
    assert kept == farm.read("a") == sorted(farm.follow("a")[0])
    assert ([], 0) == farm.follow("a", cursor)[:2]


def test_trim_with_too_many_runs_names_a_record_and_trims_the_other_writers():
    farm = Farm("a", "b")
    farm.append("a", [1, DAY_MS] * 1_025, key="north")
    farm.append("b", [2])
    farm.sync()

    with pytest.raises(LimitExceeded, match=r"node a .* 'north' at 1970-01-02T00:00.*between two uploads"):
        farm.trim("a", before_ms=5)
    assert [1] * 1_025 == farm.read("a", until_ms=5)
    assert 2_050 == farm.trim("a")


def test_one_wait_serves_all_gaps_that_an_old_trim_has_left():
    farm = Farm("a")
    farm.append("a", [1, DAY_MS] * 20)
    farm.trim("a", before_ms=0, after_ms=5)
    for _ in range(4):
        farm.sweep("a", 20 * DAY_MS)
    follower = Follower(HEAD, "")

    assert not farm.index("a").head.marks
    assert 1 == len(follower.take(farm.index("a"), 0).records)
    follower.fetched_ns = GAP_WAIT_NS
    assert 19 == len(follower.take(farm.index("a"), GAP_WAIT_NS).records)


def test_cursor_stays_valid_for_a_retention_above_a_month():
    farm = Farm("a")
    farm.append("a", [1], retention_ms=90 * DAY_MS)
    _, _, cursor = farm.follow("a")
    farm.trim("a")
    for _ in range(4):
        farm.sweep("a", 20 * DAY_MS)

    assert ([], 0) == farm.follow("a", cursor)[:2]
    for _ in range(3):
        farm.sweep("a", 20 * DAY_MS)
    assert not farm.index("a").head.marks


@pytest.mark.stand_in
@pytest.mark.parametrize(
    ("stray_ms", "selection", "expected"),
    [
        (0, {"since_ms": DAY_MS + 5, "until_ms": DAY_MS + 7}, [DAY_MS + 5, DAY_MS + 6]),
        (9 * DAY_MS, {"until_ms": 2 * DAY_MS, "last": 1}, [DAY_MS + 19]),
        (9 * DAY_MS, {"key": "right", "last": 1}, [DAY_MS + 19]),
    ],
)
def test_stray_times_do_not_make_a_read_decode_all_blocks(stray_ms, selection, expected, monkeypatch):
    farm, decoded, decode = Farm("a"), [], segments.decode
    for block in range(20):
        farm.append("a", [DAY_MS + block], key="right", wall_ms=2 * HOUR_MS * block)
        farm.append("a", [stray_ms], key="wrong", wall_ms=2 * HOUR_MS * block)
    assert expected == farm.read("a", **selection)
    monkeypatch.setattr(segments, "decode", lambda *given: decoded.append(given) or decode(*given))

    assert expected == farm.read("a", **selection)
    assert len(decoded) <= 4


def test_removal_at_a_node_that_was_away_for_a_month_is_still_counted():
    farm = Farm("a", "b")
    farm.append("a", [1])
    farm.trim("a")
    farm.sweep("a", HOUR_MS)
    farm.sync()
    _, _, cursor = farm.follow("a")
    farm.append("b", [2, 3])
    farm.trim("b")
    for _ in range(3):
        farm.sweep("a", 20 * DAY_MS)
        _, _, cursor = farm.follow("a", cursor)
    assert not farm.index("a").head.marks
    farm.sync()
    farm.sweep("a", HOUR_MS)

    assert ([], 2) == farm.follow("a", cursor)[:2]


def test_cursor_is_refused_if_it_has_missed_a_dropped_mark_or_is_a_month_ahead():
    farm = Farm("a", "b")
    _, _, old = farm.follow("a")
    farm.append("a", [1])
    farm.sync()
    farm.trim("a")
    for _ in range(4):
        farm.sweep("a", 20 * DAY_MS)

    with pytest.raises(CursorRefused, match="too old"):
        farm.follow("a", old)
    with pytest.raises(CursorRefused, match="a month behind"):
        farm.follow("b", farm.follow("a")[2])


def test_mark_stays_while_its_node_is_away():
    farm = Farm("a", "b")
    farm.append("b", range(1_000))
    farm.sync()
    farm.trim("a")
    farm.append("b", range(1_000, 1_030))  # it seals the block
    for _ in range(4):
        farm.sweep("a", 20 * DAY_MS, is_everyone_back=False)
    farm.sync()

    assert list(range(1_000, 1_030)) == farm.read("a")
    farm.sweep("a", HOUR_MS)
    assert [[(1_000, 1_029)]] == [block.spans for block in farm.index("a").blocks.values()]


def test_records_of_a_mesh_that_joins_an_older_one_get_their_whole_retention():
    farm = Farm("a", "b")
    farm.sweep("a", 100 * DAY_MS)
    farm.append("b", [1], retention_ms=DAY_MS)
    farm.sweep("b", HOUR_MS)
    farm.sync()
    for _ in range(2):
        farm.sweep("a", HOUR_MS)

    assert [1] == farm.read("a")
    farm.sweep("a", DAY_MS)
    assert [] == farm.read("a")


def test_concurrent_sweep_does_not_age_a_block_that_it_has_not_seen():
    farm = Farm("a", "b")
    farm.sweep("a", HOUR_MS)
    farm.sync()
    farm.append("a", [1], retention_ms=HOUR_MS)
    farm.sweep("a", 1)
    farm.sweep("b", 2 * HOUR_MS)
    farm.sync()
    farm.sweep("b", HOUR_MS)

    assert [1] == farm.read("b")
    farm.sweep("b", 1)
    assert [] == farm.read("b")


def test_sweep_does_not_erase_a_segment_that_has_just_arrived():
    farm = Farm("a", "b")
    for number in range(2):
        farm.append("b", [number])
    farm.sync()
    farm.sweep("a", HOUR_MS)  # the next sweep finds the block idle, and seals it
    farm.sync()
    replica = farm.mesh["a"].replica
    farm.mesh["b"].replica.peer_up("a", now_ns=farm.mesh.now_ns)
    farm.append("b", [2])
    farm.mesh.now_ns += 2 * HOUR_MS * 10**6
    (push,) = pushes(farm.mesh, "b")

    replica.peer_up("b", now_ns=farm.mesh.now_ns)
    farm.mesh.deliver("b", push)
    replica.peer_down("b", now_ns=farm.mesh.now_ns)
    replica.lease.evaluate()
    replica.tick(now_ns=farm.mesh.now_ns, wall_ms=farm.mesh.wall_ms)  # the engine takes the events after the tick

    assert [0, 1, 2] == farm.read("a")
    assert [2] == [block.stamp.last for block in farm.index("a").blocks.values()]  # so the tick has swept


def old_stream():
    """Returns a farm whose node `a` has dropped a mark and has the record 2. Its node `b` is new."""
    farm = Farm("a", "b")
    farm.append("a", [1])
    farm.trim("a")
    for _ in range(4):
        farm.sweep("a", 20 * DAY_MS)
    farm.append("a", [2])
    return farm


@pytest.mark.parametrize("has_cursor", [False, True])
def test_follower_at_a_joining_node_goes_on_when_an_old_stream_arrives(has_cursor):
    farm = old_stream()
    cursor = farm.follow("a")[2] if has_cursor else ""
    farm.append("a", [3])
    follower = Follower(HEAD, cursor)

    first = follower.take(farm.index("b"), 0)
    assert [] == first.records
    assert follower.take(farm.index("b"), 0) is None
    farm.sync()
    batch = follower.take(farm.index("b"), 0)
    assert ([3] if has_cursor else [2, 3]) == [segments.unpacked(record[5]) for record in batch.records]
    assert 0 == batch.missing


@pytest.mark.parametrize("has_clock", [False, True])
def test_recent_cursor_of_a_single_node_stays_valid_after_it_has_joined(has_clock):
    farm = old_stream()
    farm.append("b", [3])
    if has_clock:
        farm.sweep("b", HOUR_MS)
    _, _, cursor = farm.follow("b", wall_ms=DAY_MS, is_alone=True)
    farm.sync()

    assert ([2], 0) == farm.follow("b", cursor, wall_ms=2 * DAY_MS)[:2]
    with pytest.raises(CursorRefused, match="too old"):
        farm.follow("b", cursor, wall_ms=40 * DAY_MS)


def test_join_of_a_node_with_its_own_clock_keeps_the_cursors_and_marks_of_both_sides():
    farm = old_stream()
    _, _, old = farm.follow("a", wall_ms=1)
    _, _, young = farm.follow("b", wall_ms=1, is_alone=True)
    farm.append("b", [3])
    farm.trim("b")
    farm.sweep("b", HOUR_MS)
    farm.sync()

    assert [] == farm.follow("a", old, wall_ms=2)[0]
    for _ in range(2):
        farm.sweep("a", HOUR_MS)
    assert ([], 1) == farm.follow("a", old, wall_ms=2)[:2]
    assert ([2], 1) == farm.follow("b", young, wall_ms=2)[:2]


def test_writer_leaves_the_cursor_after_concurrent_trims_of_different_lengths():
    farm = Farm("a", "b")
    farm.append("a", range(4))
    farm.sync()
    _, _, cursor = farm.follow("a")
    farm.trim("a")
    farm.sweep("a", HOUR_MS)
    farm.sweep("a", 20 * DAY_MS)
    farm.trim("b", before_ms=2)
    farm.sync()
    for _ in range(8):
        farm.sweep("a", 8 * DAY_MS)
        found, missing, cursor = farm.follow("a", cursor)
        assert ([], 0) == (found, missing)

    assert {} == parse_cursor(HEAD, cursor).done


def gap_at_b():
    """Returns a farm whose node `b` has the first and the third of three blocks of `a`."""
    farm = Farm("a", "b")
    farm.append("a", range(3 * 1_024))
    for block in sorted(farm.index("a").blocks.values(), key=lambda block: block.spans)[::2]:
        puts = [Operation("put", item) for item in farm.mesh.value("a", block.key).items()]
        farm.mesh.update("b", block.key, *puts)
    return farm


def test_follower_waits_at_a_gap_and_still_gets_the_late_records():
    farm, follower = gap_at_b(), Follower(HEAD, "")

    def numbers(now_ns):
        batch = follower.take(farm.index("b"), now_ns)
        return batch and [record[2] for record in batch.records]

    assert list(range(1_024)) == numbers(0)
    assert numbers(0) is None
    assert GAP_WAIT_NS == follower.due_ns
    assert numbers(GAP_WAIT_NS) is None  # a peer may still be sending
    follower.fetched_ns = GAP_WAIT_NS
    assert list(range(2_048, 3_072)) == numbers(GAP_WAIT_NS)
    farm.sync()
    assert list(range(1_024, 2_048)) == numbers(GAP_WAIT_NS)


def test_trim_does_not_hide_records_that_its_node_lacks():
    farm = gap_at_b()

    assert 2_048 == farm.trim("b")
    farm.sync()
    assert list(range(1_024, 2_048)) == farm.read("b")


def test_blocks_of_a_large_shard_transfer_are_indexed():
    farm = Farm("a", "b")
    for number in range(600):
        farm.append("a", [number], wall_ms=2 * HOUR_MS * number)
    farm.index("a")
    farm.mesh.forget_all("a")  # so that repair cannot send the events
    farm.sync()
    for _ in range(4):  # they are announced in steps
        farm.mesh.advance()

    assert list(range(600)) == farm.read("b")


@pytest.mark.stand_in
def test_full_stream_removes_only_as_much_as_needed_of_what_has_expired(monkeypatch):
    farm = Farm("a")
    for block in range(3):
        farm.append("a", range(block * 1_024, (block + 1) * 1_024), retention_ms=DAY_MS, wall_ms=block)
    monkeypatch.setattr(streams, "STREAM_BYTES_MAX", farm.index("a").size_bytes)

    with pytest.raises(StreamFull, match="stream trim"):
        farm.append("a", [5_000], wall_ms=HOUR_MS)
    assert 3_072 == len(farm.read("a"))
    farm.append("a", [5_000], wall_ms=2 * DAY_MS)
    assert [*range(1_024, 3_072), 5_000] == farm.read("a")


@pytest.mark.stand_in
@pytest.mark.parametrize("seed", range(4))
def test_pages_of_any_size_give_the_sorted_selection(seed, monkeypatch):
    dice, farm, appended = random.Random(seed), Farm("a"), []
    monkeypatch.setattr(reading, "PAGE_RECORDS", dice.choice([7, 40]))
    monkeypatch.setattr(reading, "PAGE_BYTES", dice.choice([30, 10_000]))
    monkeypatch.setattr(reading, "_BLOCKS_PER_PAGE", dice.choice([1, 3]))
    for block in range(12):
        times, key = [10 * block + dice.randrange(40) for _ in range(9)], dice.choice("xy")
        farm.append("a", times, key=key, wall_ms=2 * HOUR_MS * block)
        appended += [(time, key) for time in times]

    assert sorted(time for time, _ in appended) == farm.read("a")
    selected = sorted(time for time, key in appended if key == "x" and 20 <= time < 120)
    assert selected == farm.read("a", key="x", since_ms=20, until_ms=120)
    assert selected[-17:] == farm.read("a", key="x", since_ms=20, until_ms=120, last=17)


@pytest.mark.parametrize("seed", range(12))
def test_follower_at_changing_nodes_gets_or_counts_each_record_once(seed):
    dice, farm = random.Random(seed), Farm("a", "b", "c")
    _, _, cursor = farm.follow("a")
    count, seen, missing = 0, [], 0

    def follow(name):
        nonlocal cursor, missing
        found, removed, cursor = farm.follow(name, cursor)
        seen.extend(found)
        missing += removed

    for step in range(40):
        name, action = dice.choice(farm.names), dice.randrange(8)
        if action < 3:
            numbers = range(count, count := count + dice.choice([1, 3]))
            farm.append(name, numbers, retention_ms=dice.choice([0, 3 * HOUR_MS]), wall_ms=step * HOUR_MS // 8)
        elif action == 3:
            farm.trim(name, dice.randrange(count + 1))
        elif action == 4:
            farm.sweep(name, 2 * HOUR_MS)
        elif action == 5:
            farm.sync(*dice.sample(farm.names, 2))
        else:
            follow(name)
    for pair in ("ab", "bc", "ab"):
        farm.sync(*pair)
    follow("a")

    assert len(seen) == len(set(seen))
    assert count == len(seen) + missing
    assert set(farm.read("c")) <= set(seen)
