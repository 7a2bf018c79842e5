"""Positions of list elements: densely ordered byte strings that keep one replica's consecutive inserts together.

A *run* is a sequence of positions that belongs to one replica. It consists of a tag, which is the hash of the replica
id, and a number for each element. Runs nest, so a position is a path of runs:

    position = run number end            run = (run number side)? tag
    side     = 0x00 | 0x02               left or right of the element that the preceding part identifies
    end      = 0x01                      sorts an element between its left and its right descendants

A replica that inserts next to an element of one of its own runs, or next to a descendant of that run, continues the
run: upwards after the last number, downwards before the first, or with a fraction between two numbers. Otherwise it
starts a new run. If the order of tags allows it, the new run is a sibling of a neighbour's run. If not, it becomes a
right child of the left neighbour, or a left child of the right neighbour if the left neighbour already has a right
child. Two replicas that insert at the same index therefore use two runs, which never interleave, whether they write
forwards or backwards.

A number is a signed integer (one byte from -32 to 31, otherwise a length and its bytes) followed by fractional digits
of 7 bits, encoded so that byte order equals numeric order. Extending a run at either end costs O(log n) bytes. Between
two numbers, `Bias` selects the new number. A caller that knows where the next insert will go leaves the gap on that
side, and three more digits then last for two million inserts. Choosing the middle costs one bit each time a gap is
halved.

Replicas that alternately insert at one end of a list need at most one run each. The new replica ids that restarts
create add only logarithmically many. Positions keep growing only if runs keep nesting: two replicas that each insert
between the other's newest element and their own add six bytes each time. `POSITION_BYTES_MAX` bounds this.

Source: the tree of runs is that of Fugue (Weidner and Kleppmann, arXiv:2305.00583), and paths are encoded as in
position strings. The choice of boundary follows LSEQ (Nédelec et al., DocEng 2013), but depends on the last insert
instead of on chance.
"""

import enum
import hashlib
from functools import lru_cache
from typing import Final

from crdtmesh.crdts.core.gil_yield import with_pauses
from crdtmesh.crdts.errors import CodecError, InvalidOperation, shorten

POSITION_BYTES_MAX: Final = 1024
"""Maximum size of a position, which allows 170 nested runs.

Two replicas would have to insert between each other's newest elements 170 times in a row to reach it. With random
inserts into a list of 10,000 elements, they reach 90 bytes.
"""

TAG_BYTES: Final = 4
"""Size of the hash that identifies a run's owner.

Two replicas have the same tag with a probability of 2**-32. Their runs then interleave, and the dots that created the
elements break ties.
"""

_TAGS_CACHED: Final = 256

_LEFT: Final = b"\x00"
_END: Final = b"\x01"
_RIGHT: Final = b"\x02"
_DIGIT: Final = 0x80
"""Digits are 0x80 .. 0xff, above the side and end bytes, so a number sorts after all descendants of its prefix."""
_DIGIT_BITS: Final = 7
_GRAIN: Final = 3
"""Number of digits that are added when a gap has no free number."""

_ZERO: Final = 0x80
_SMALL: Final = 32
_LENGTHS_MAX: Final = 8
_INTEGER_MAX: Final = (1 << 62) - 1


class Bias(enum.Enum):
    """Where to choose a new number within a gap of the writer's own run."""

    LEFT = "left"
    MIDDLE = "middle"
    RIGHT = "right"


@lru_cache(_TAGS_CACHED)
def tag_of(replica_id: bytes) -> bytes:
    """Returns the tag of a replica's runs. It hashes the whole id, because user-chosen ids may share a prefix."""
    return hashlib.blake2b(replica_id, digest_size=TAG_BYTES, person=b"crdtmesh list").digest()


def between(left: bytes | None, right: bytes | None, *, tag: bytes, bias: Bias = Bias.MIDDLE) -> bytes:
    """A position after `left` and before `right`.

    If both are equal, the result is after both. That happens only if a deleted element's position was reused.

    Args:
        left: position of the element before; None at the start.
        right: position of the element after; None at the end.
        tag: identifies the writer; see `tag_of`.
        bias: where to put it between two numbers of one run.

    Raises:
        InvalidOperation: the position would be longer than `POSITION_BYTES_MAX`.
    """
    position = _in_own_run(left, right, tag, bias) or _in_new_run(left, right, tag)
    if len(position) > POSITION_BYTES_MAX:
        raise InvalidOperation(
            f"position of {len(position)} bytes exceeds {POSITION_BYTES_MAX}; "
            "to shorten it, delete its key and set the list again"
        )
    return position


def in_a_row(first: bytes, right: bytes | None, count: int, *, tag: bytes) -> list[bytes]:
    """Returns `count` ascending positions for consecutive elements, starting with `first`.

    Args:
        first: the result of `between` for the first element.
        right: position of the element after them, or None at the end of the list.
        count: number of positions, including `first`.
        tag: the writer's tag, which must be the one used for `first`.

    Raises:
        InvalidOperation: as for `between`.
    """
    positions = [first]
    if right is None and count > 1 and len(first) <= POSITION_BYTES_MAX - _LENGTHS_MAX:
        run = _runs(first)[-1]
        number, digits, _ = _number(first, len(run))
        start = (number >> _DIGIT_BITS * digits) + 1
        if start + count <= _INTEGER_MAX:
            positions += _ascending(run, start, start + count - 1)
    while len(positions) < count:
        positions.append(between(positions[-1], right, tag=tag, bias=Bias.LEFT))
    return positions


def require_position(position: bytes, *, run: bytes = b"") -> bytes:
    """Checks that a position is one that `between` could have produced.

    Args:
        position: untrusted bytes.
        run: this function's result for another position. If `position` starts with it, that prefix is not checked
            again.

    Returns:
        The position's run: all bytes before its last number.

    Raises:
        CodecError: the position is too long, is truncated, or contains a number that is not in its shortest form.
    """
    if len(position) > POSITION_BYTES_MAX:
        raise CodecError(f"position of {len(position)} bytes exceeds {POSITION_BYTES_MAX}")
    start = TAG_BYTES
    if run and position.startswith(run):
        start = len(run)
        if _is_next(position, start):
            return run
    try:
        while True:
            number, digits, at = _number(position, start)
            is_shortest = _packed(number, digits) == position[start:at] and not (digits and not number & 0x7F)
            if not is_shortest or position[at] > _RIGHT[0]:
                break
            at += 1
            if position[at - 1] == _END[0]:
                if at == len(position):
                    return position[:start]
                break
            start = at + TAG_BYTES
    except IndexError:
        pass
    raise CodecError(f"expected the position of a list element, got {shorten(position)}")


def first_digit(position: bytes, run: bytes) -> int:
    """Returns the offset of the integer bytes after `run`, or 0 if `_is_next` does not hold for the position.

    A position of the same length is also valid if it differs only after that offset and before the last byte.
    """
    return len(run) + 1 if _is_next(position, len(run)) else 0


def _in_own_run(left: bytes | None, right: bytes | None, tag: bytes, bias: Bias) -> bytes | None:
    """Returns a position in the nearest own run that contains a neighbour or its ancestor and has a free number."""
    runs = [each for neighbour in (left, right) for each in enumerate(_runs(neighbour)) if each[1].endswith(tag)]
    for _, run in sorted(runs, key=_depth, reverse=True):
        place = _choose(_number_in(left, run), _number_in(right, run), bias)
        if place is not None:
            return run + _packed(*place) + _END
    return None


def _in_new_run(left: bytes | None, right: bytes | None, tag: bytes) -> bytes:
    """Returns the first position of a new run, as a sibling of the outermost neighbouring run that tags allow.

    Otherwise the run becomes a child of a neighbour. Always doing that would lengthen positions at each change of
    writer.
    """
    first = tag + bytes([_ZERO]) + _END
    runs = [each for neighbour in (left, right) for each in enumerate(_runs(neighbour))]
    for _, run in sorted(runs, key=_depth):
        position = run[:-TAG_BYTES] + first
        if (left is None or left < position) and (right is None or position < right):
            return position
    if left is not None:
        branch = left[:-1] + _RIGHT
        if right is None or not right.startswith(branch):
            return branch + first
    return first if right is None else right[:-1] + _LEFT + first


def _choose(low: tuple[int, int] | None, high: tuple[int, int] | None, bias: Bias) -> tuple[int, int] | None:
    """Returns (number, fractional digits) between `low` and `high`, or None if there is no such number in range."""
    if high is None:
        assert low is not None
        place, digits = (low[0] >> _DIGIT_BITS * low[1]) + 1, 0
    elif low is None:
        place, digits = -(-high[0] >> _DIGIT_BITS * high[1]) - 1, 0
    else:
        digits = -(-max(low[1], high[1]) // _GRAIN) * _GRAIN
        lower = low[0] << _DIGIT_BITS * (digits - low[1])
        upper = high[0] << _DIGIT_BITS * (digits - high[1])
        if lower >= upper:
            return None
        while upper - lower < 2:
            digits += _GRAIN
            lower <<= _DIGIT_BITS * _GRAIN
            upper <<= _DIGIT_BITS * _GRAIN
        place = {Bias.LEFT: lower + 1, Bias.MIDDLE: (lower + upper) >> 1, Bias.RIGHT: upper - 1}[bias]
    while digits and not place & 0x7F:
        place, digits = place >> _DIGIT_BITS, digits - 1
    return (place, digits) if -_INTEGER_MAX <= place >> _DIGIT_BITS * digits <= _INTEGER_MAX else None


def _ascending(run: bytes, start: int, stop: int) -> list[bytes]:
    """Returns the positions of a run for the integers in `range(start, stop)`."""
    positions = [run + _packed(each, 0) + _END for each in range(start, min(stop, _SMALL))]
    start = max(start, _SMALL)
    while start < stop:
        length = (start.bit_length() + 7) // 8
        end = min(stop, 1 << 8 * length)
        head = run + bytes([_ZERO + _SMALL - 1 + length])
        positions += [head + each.to_bytes(length, "big") + _END for each in with_pauses(range(start, end))]
        start = end
    return positions


def _is_next(position: bytes, start: int) -> bool:
    """Whether the rest of a position from `start` is one valid multi-byte positive integer and the end byte.

    This is the common case in large lists.
    """
    length = len(position) - start - 2
    return (
        0 < length <= _LENGTHS_MAX
        and position[start] == _ZERO + _SMALL - 1 + length
        and position[start + 1] >= (_SMALL if length == 1 else 1)
        and position[-1] == _END[0]
    )


def _depth(run: tuple[int, bytes]) -> int:
    return run[0]


def _runs(position: bytes | None) -> list[bytes]:
    """The runs that a position is in, the outermost first, each as the whole prefix before its number."""
    runs: list[bytes] = []
    at = 0
    while position is not None:
        start = at + TAG_BYTES
        runs.append(position[:start])
        _, _, at = _number(position, start)
        if position[at] == _END[0]:
            break
        at += 1
    return runs


def _number_in(position: bytes | None, run: bytes) -> tuple[int, int] | None:
    """Returns the number in a run of a position or of its ancestor; None if the position is outside the run."""
    if position is None or not position.startswith(run):
        return None
    return _number(position, len(run))[:2]


def _number(position: bytes, at: int) -> tuple[int, int, int]:
    """Parses the number at an offset. Returns (scaled integer, number of fractional digits, next offset)."""
    header = position[at]
    at += 1
    length = abs(header - _ZERO + (header < _ZERO)) - _SMALL + 1
    number = header - _ZERO
    if length > 0:
        if length > _LENGTHS_MAX or at + length > len(position):
            raise IndexError
        number = int.from_bytes(position[at : at + length], "big") - (header < _ZERO) * (1 << 8 * length)
        at += length
    digits = 0
    while position[at] >= _DIGIT:
        number = number << _DIGIT_BITS | position[at] & 0x7F
        at, digits = at + 1, digits + 1
    return number, digits, at


def _packed(number: int, digits: int) -> bytes:
    """Encodes a number. The result is the shortest form if the number has no trailing zero digits."""
    integer = number >> _DIGIT_BITS * digits
    if -_SMALL <= integer < _SMALL:
        head = bytes([_ZERO + integer])
    else:
        length = (abs(integer).bit_length() + 7) // 8
        head = bytes([_ZERO + _SMALL - 1 + length if integer > 0 else _ZERO - _SMALL - length])
        head += (integer % (1 << 8 * length)).to_bytes(length, "big")
    return head + bytes(_DIGIT | number >> _DIGIT_BITS * place & 0x7F for place in range(digits - 1, -1, -1))
