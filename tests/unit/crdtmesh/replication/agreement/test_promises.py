"""A voter's promises, and the limit on their number."""

from crdtmesh.persistence.base import StateRecord, StoreWrite
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.agreement.promises import PROMISE_KIND, Promises
from crdtmesh.replication.outputs import EntryKey

KEYS = [EntryKey("shop", f"till-{number}", "LWWRegister") for number in range(20)]
LOW, HIGH = Ballot(5, bytes(16)), Ballot(5, b"\1" * 16)


def promises(rows: list[StoreWrite], *, most: int = 100) -> Promises:
    return Promises(rows.append, lambda: 0, most=most)


def loaded(rows: list[StoreWrite]) -> Promises:
    """Loads the promises from these rows, as the next run would."""
    disk: dict[bytes, bytes] = {}
    for row in rows:
        assert isinstance(row, StateRecord)
        if row.data is None:
            disk.pop(row.key)
        else:
            disk[row.key] = row.data
    again = promises([])
    again.load((key.removeprefix(PROMISE_KIND), data) for key, data in disk.items())
    return again


def test_lower_ballot_is_refused_and_the_same_one_promised_again() -> None:
    rows: list[StoreWrite] = []
    voter = promises(rows)
    assert HIGH == voter.promise(KEYS[0], HIGH)
    assert HIGH == voter.promise(KEYS[0], LOW)
    assert HIGH == voter.promise(KEYS[0], HIGH)
    assert 1 == len(rows)
    assert NO_BALLOT == voter.of(KEYS[1])


def test_equal_counter_of_another_node_is_refused() -> None:
    voter = promises([])
    voter.promise(KEYS[0], LOW)
    assert LOW == voter.promise(KEYS[0], HIGH)


def test_sole_voter_stores_no_promises_until_another_node_fetches_them() -> None:
    rows: list[StoreWrite] = []
    voter = promises(rows)
    voter.promise(KEYS[0], HIGH, is_stored=False)
    assert [] == rows
    assert [(b"", NO_BALLOT.encode()), HIGH.encode()] == [voter.all()[0], voter.all()[1][1]]
    assert HIGH == loaded(rows).of(KEYS[0])


def test_restarted_sole_voter_refuses_ballots_that_its_previous_run_may_have_promised() -> None:
    voter = promises([])
    voter.begin_above(90)
    assert 90 == voter.promise(KEYS[0], Ballot(90, b"\2" * 16)).counter
    assert 90 < voter.next(bytes(16), NO_BALLOT).counter
    assert NO_BALLOT == voter.of(KEYS[0])
    other = promises([])
    other.inherit(voter.all())
    assert 90 == other.promise(KEYS[1], HIGH).counter


def test_promises_outlast_a_restart() -> None:
    rows: list[StoreWrite] = []
    promises(rows).promise(KEYS[0], LOW)
    assert LOW == loaded(rows).of(KEYS[0])


def test_oldest_promises_are_merged_into_the_floor() -> None:
    rows: list[StoreWrite] = []
    voter = promises(rows, most=16)
    ballots = [Ballot(number, bytes(16)) for number in range(1, 21)]
    for key, ballot in zip(KEYS, ballots, strict=True):
        voter.promise(key, ballot)
    for each in (voter, loaded(rows)):
        assert all(each.of(key) >= ballot for key, ballot in zip(KEYS, ballots, strict=True))
        assert ballots[3] == each.of(EntryKey("shop", "new", "LWWRegister"))


def test_new_ballot_is_above_every_other_that_was_seen() -> None:
    rows: list[StoreWrite] = []
    voter = Promises(rows.append, lambda: 7 << 16)
    first = voter.next(bytes(16), NO_BALLOT)
    assert 7 < first.counter
    assert first < voter.next(bytes(16), NO_BALLOT) < voter.next(bytes(16), Ballot(90, bytes(16)))


def test_one_of_several_simultaneous_proposers_gets_the_highest_counter() -> None:
    counters = {promises([]).next(bytes([number]) * 16, LOW).counter for number in range(3)}
    assert 3 == len(counters)


def test_floor_is_the_highest_of_the_promises_that_are_evicted_together() -> None:
    rows: list[StoreWrite] = []
    voter = promises(rows, most=48)  # three are evicted at a time
    highest = Ballot(1_000, bytes(16))
    voter.promise(KEYS[0], highest)
    for number in range(48):
        voter.promise(EntryKey("shop", f"cart-{number}", "LWWRegister"), LOW)
    assert highest == voter.of(KEYS[0])
    assert highest == loaded(rows).of(KEYS[0])
