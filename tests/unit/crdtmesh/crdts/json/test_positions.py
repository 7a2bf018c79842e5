"""Positions stay in order, short and apart, wherever elements are inserted."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

import pytest

from crdtmesh.crdts.errors import CodecError, InvalidOperation
from crdtmesh.crdts.json.positions import POSITION_BYTES_MAX, Bias, between, in_a_row, require_position

A, B = b"aaaa", b"bbbb"


def inserted(count: int, index: Callable[[int], int], tags: Sequence[bytes] = (A,)) -> list[bytes]:
    positions: list[bytes] = []
    for size in range(count):
        at = index(size)
        left = positions[at - 1] if at else None
        right = positions[at] if at < size else None
        position = between(left, right, tag=tags[size % len(tags)])
        require_position(position)
        assert left is None or left < position
        assert right is None or position < right
        positions.insert(at, position)
    return positions


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("forwards", [True, False])
def test_hundred_thousand_inserts_at_one_end_take_few_bytes(forwards: bool) -> None:
    position = between(None, None, tag=A)
    for _ in range(100_000):
        before, position = position, between(*((position, None) if forwards else (None, position)), tag=A)
        assert (before < position) == forwards
    assert 9 == len(position)


def test_random_inserts_need_logarithmic_position_size() -> None:
    rng = random.Random(1)
    longest = [max(map(len, inserted(count, lambda size: rng.randint(0, size), (A, B)))) for count in (100, 3_000)]
    assert longest[1] <= 3 * longest[0]


@pytest.mark.parametrize("bias", [Bias.LEFT, Bias.RIGHT])
def test_gap_takes_thousands_of_inserts_in_a_row_on_the_side_it_was_left_open(bias: Bias) -> None:
    low, high = inserted(2, lambda size: size)
    for _ in range(10_000):
        position = between(low, high, tag=A, bias=bias)
        low, high = (position, high) if bias is Bias.LEFT else (low, position)
    assert 9 >= len(position)


@pytest.mark.parametrize("forwards", [True, False])
def test_runs_of_two_replicas_at_one_place_do_not_mix(forwards: bool) -> None:
    low, high = inserted(2, lambda size: size, (b"zzzz",))
    runs = []
    for tag in (A, B):
        left, right, run = low, high, []
        for _ in range(50):
            position = between(left, right, tag=tag)
            run.append(position)
            left, right = (position, right) if forwards else (left, position)
        runs.append(sorted(run))
    assert runs[0][-1] < runs[1][0] or runs[1][-1] < runs[0][0]


def test_fractions_sort_between_their_integers() -> None:
    ascending = inserted(10, lambda size: size)
    half = between(ascending[4], ascending[5], tag=A)
    assert ascending[4] < between(ascending[4], half, tag=A) < half < ascending[5]


@pytest.mark.parametrize("index", [lambda size: size, lambda size: 0, lambda size: min(1, size)])
def test_replicas_that_insert_at_one_place_in_turn_need_a_run_each(index: Callable[[int], int]) -> None:
    assert 24 >= max(map(len, inserted(1_000, index, (A, B))))
    rng = random.Random(1)
    fresh = [rng.randbytes(4) for _ in range(1_000)]
    assert 120 >= max(map(len, inserted(1_000, index, fresh)))


def test_equal_neighbours_get_a_position_after_both() -> None:
    twice = between(None, None, tag=A)
    assert twice < between(twice, twice, tag=A)


def test_alternating_inserts_of_two_replicas_have_bounded_positions() -> None:
    left, right = None, between(None, None, tag=A)

    def go_on() -> None:
        nonlocal left, right
        while True:
            left = between(left, right, tag=B)
            right = between(left, right, tag=A)

    with pytest.raises(InvalidOperation, match="set the list again"):
        go_on()
    assert POSITION_BYTES_MAX - 24 < len(right) <= POSITION_BYTES_MAX


@pytest.mark.parametrize(
    "position",
    [
        b"",
        A,
        A + b"\x80",
        A + b"\x80\x01\x01",
        A + b"\x80\x80\x01",
        A + b"\xa0\x05\x01",
        A + b"\xa7\x01\x01",
        A + b"\xb0" + bytes(17) + b"\x01",
        A + b"\x80\x03",
        A + b"\x80\x02" + B,
        A + b"\x80\x02" * POSITION_BYTES_MAX,
    ],
    ids=[
        "nothing",
        "no number",
        "no end",
        "more after the end",
        "trailing zero digit",
        "integer longer than needed",
        "integer cut off",
        "integer beyond eight bytes",
        "neither side nor end",
        "run without a number",
        "too long",
    ],
)
def test_non_canonical_position_is_refused(position: bytes) -> None:
    with pytest.raises(CodecError):
        require_position(position)


@pytest.mark.parametrize("is_last", [True, False])
def test_bulk_inserted_elements_get_the_same_positions_as_single_inserts(is_last: bool) -> None:
    first = between(between(None, None, tag=B), None, tag=A)
    right = None if is_last else between(first, None, tag=B)
    expected = [first]
    while len(expected) < 300:  # beyond the range of one-byte and two-byte numbers
        expected.append(between(expected[-1], right, tag=A, bias=Bias.LEFT))

    assert expected == in_a_row(first, right, 300, tag=A)
    run = b""
    for position in expected:
        run = require_position(position, run=run)


def test_position_in_a_run_that_was_read_before_is_still_refused_if_malformed() -> None:
    first = between(None, None, tag=A)
    run = require_position(first)

    assert first.startswith(run)
    too_long = run + b"\xa0\x1f\x01", run + b"\xa1\x00\xff\x01"
    for malformed in (run, first[:-1], first + first, run + b"\x80\x80\x01", *too_long):
        with pytest.raises(CodecError, match="expected the position"):
            require_position(malformed, run=run)


def test_consecutive_elements_continue_from_negative_numbers() -> None:
    first = between(None, None, tag=A)
    for _ in range(40):
        first = between(None, first, tag=A)
    expected = [first]
    while len(expected) < 100:
        expected.append(between(expected[-1], None, tag=A))

    assert expected == in_a_row(first, None, 100, tag=A)
