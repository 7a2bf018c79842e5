"""Pieces of a Yjs document. Each dot holds one update, or one part of an update that is too large for one piece.

The parts of an update have consecutive dots. The update is validated and takes effect when all its parts have arrived.
If they do not form a valid update, every node ignores them.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import Dot, n_of
from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.text_updates import pack_number
from crdtmesh.crdts.yjs.yjs_reader import ContentReader
from crdtmesh.crdts.yjs.yjs_updates import parse

PIECE_BYTES_MAX: Final = 256 * 1024
"""Maximum size of a piece, the unit of writing and sending. Versions without documents accept 4 MiB per dot."""

_PART: Final = b"\x80\x00"
"""The prefix of a part: a zero padded to two bytes. No library writes it, and no update may start with it."""

_PARTS_MAX: Final = 1 << 16

_ROOM: Final = PIECE_BYTES_MAX - 16
"""Maximum content size of a part, excluding its header."""


class Piece(NamedTuple):
    """The payload of a dot, with the dot's replica id, which gives updates the same order on all nodes."""

    writer: bytes
    update: bytes


def is_part(data: bytes) -> bool:
    """Whether a piece is a part of an update."""
    return data.startswith(_PART)


def cut_up(update: bytes) -> list[bytes]:
    """Splits an update into pieces, which must be stored under consecutive dots."""
    if len(update) <= PIECE_BYTES_MAX:
        return [update]
    parts = [update[start : start + _ROOM] for start in range(0, len(update), _ROOM)]
    head = _PART + pack_number(len(parts))
    return [head + pack_number(number) + part for number, part in enumerate(parts)]


def check(data: bytes) -> None:
    """Validates a piece. For a part, only the header is checked; the update is checked once it is complete.

    Raises:
        CodecError: the piece is malformed.
    """
    if is_part(data):
        _read_part(data)
    else:
        parse(data)


def updates_of(live: Mapping[Dot, Piece]) -> Iterator[tuple[list[Dot], bytes]]:
    """Yields (dots, update) for each complete and valid update, in an order that is the same on all nodes."""
    if len(live) == 1:  # fast path for a single edit; one part alone is never a complete update
        [(dot, piece)] = live.items()
        if not is_part(piece.update):
            yield [dot], piece.update
        return
    for dots in groups_of(live):
        update = put_together(live, dots)
        if update is not None:
            yield dots, update


def groups_of(live: Mapping[Dot, Piece]) -> Iterator[list[Dot]]:
    """Yields the dots of each update whose parts have all arrived, in an order that is the same on all nodes."""
    dots: list[Dot] = []
    for _, _, dot in sorted((piece.writer, n_of(dot), dot) for dot, piece in live.items()):
        data = live[dot].update
        if not is_part(data):
            yield [dot]
            continue
        count, number, _ = _read_part(data)
        if number == 0 or number != len(dots) or dots[-1] + 1 != dot:
            dots = []
        if number == len(dots):
            dots.append(dot)
        if len(dots) == count:
            yield dots
            dots = []


def put_together(live: Mapping[Dot, Piece], dots: Sequence[Dot]) -> bytes | None:
    """Reassembles the update stored under `dots`. Returns None if the parts do not form a valid update."""
    if len(dots) == 1:
        return live[dots[0]].update
    parts = [live[dot].update for dot in dots]
    update = b"".join(part[_read_part(part)[2] :] for part in parts)
    return update if _is_update(update) else None


def _read_part(data: bytes) -> tuple[int, int, int]:
    """Parses a part's header into (number of parts, index of this part, offset of its content)."""
    reader = ContentReader(data)
    reader.at = len(_PART)
    count = reader.number(_PARTS_MAX, least=2)
    return count, reader.number(count - 1), reader.at


def _is_update(data: bytes) -> bool:
    try:
        parse(data)
    except CodecError:
        return False
    return not is_part(data)
