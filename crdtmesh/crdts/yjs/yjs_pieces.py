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
"""So much is written, and sent, at once. Versions that don't know documents open up to 4 MiB under one dot."""

_PART: Final = b"\x80\x00"
"""How a part begins: a zero in two bytes, which no library writes, and no update may begin with."""

_PARTS_MAX: Final = 1 << 16

_ROOM: Final = PIECE_BYTES_MAX - 16
"""Maximum content size of a part, excluding its header."""


class Piece(NamedTuple):
    """What is under a dot, and the replica id of the dot, by which all nodes order updates alike."""

    writer: bytes
    update: bytes


def is_part(data: bytes) -> bool:
    """Whether a piece is a part of an update."""
    return data.startswith(_PART)


def cut_up(update: bytes) -> list[bytes]:
    """An update as pieces, for dots that follow each other."""
    if len(update) <= PIECE_BYTES_MAX:
        return [update]
    parts = [update[start : start + _ROOM] for start in range(0, len(update), _ROOM)]
    head = _PART + pack_number(len(parts))
    return [head + pack_number(number) + part for number, part in enumerate(parts)]


def check(data: bytes) -> None:
    """Refuse what is no piece. Whether parts make an update shows when all are there.

    Raises:
        CodecError: it is none.
    """
    if is_part(data):
        _read_part(data)
    else:
        parse(data)


def updates_of(live: Mapping[Dot, Piece]) -> Iterator[tuple[list[Dot], bytes]]:
    """The updates that pieces make, each with its dots, in the order that all nodes share."""
    if len(live) == 1:  # what somebody has just written; a part never makes an update alone
        [(dot, piece)] = live.items()
        if not is_part(piece.update):
            yield [dot], piece.update
        return
    for dots in groups_of(live):
        update = put_together(live, dots)
        if update is not None:
            yield dots, update


def groups_of(live: Mapping[Dot, Piece]) -> Iterator[list[Dot]]:
    """The dots of each update of which all parts are there, in the order that all nodes share."""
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
    """The update of some dots; None if its parts make none."""
    if len(dots) == 1:
        return live[dots[0]].update
    parts = [live[dot].update for dot in dots]
    update = b"".join(part[_read_part(part)[2] :] for part in parts)
    return update if _is_update(update) else None


def _read_part(data: bytes) -> tuple[int, int, int]:
    """How many parts there are, which one this is, and where its content begins."""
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
