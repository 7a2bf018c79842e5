"""Write-ahead log of SQLite: tells a damaged log from one that a crash cut short.

SQLite reads its log up to the first frame with a wrong checksum, and drops the rest without an error. That is right
after a crash: the frames that were being written were never acknowledged. But each commit is synced before the next one
begins. So when whole commits follow the wrong frame, that frame was whole too, and has been damaged since.

This check misses a damaged last commit and a damaged header, without which no frame counts. The index file shows both,
if it is there: a killed process leaves it unchanged. It names the last frame of the last commit, and is written when
that commit is on disk, so it never names more frames than the log had.

A damaged last commit or header is not detected after the machine went down, since the index may be lost with it.

Source: SQLite, "WAL-mode File Format".
"""

import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from crdtmesh.persistence.errors import CorruptRecord

_LOG_HEADER: Final = struct.Struct(">8I")
"""Magic, version, page size, number of the checkpoint, two salts, two checksums."""

_FRAME_HEADER: Final = struct.Struct(">6I")
"""Page, size of the file after a commit or 0, two salts, two checksums."""

_BIG_ENDIAN: Final = 0x377F0683

_INDEX_HEADER: Final = struct.Struct("=16xI12x8s8s")
"""In the index file, twice, in the order of this machine: number of frames, salts as in the log, checksum."""

_BACKFILLED_AT: Final = 96
"""Where the index file has how many frames are in the database as well."""


class _Frame(NamedTuple):
    """A frame of the log; its checksum covers all frames before it, by theirs."""

    is_commit: bool
    salts: tuple[int, int]
    checksum: tuple[int, int]
    covered: bytes


class WalIndex(NamedTuple):
    """What the index file says of the log.

    Attributes:
        frames: how many there are, up to the end of the last commit.
        salts: of the log that is meant; a log that begins anew has others.
    """

    frames: int
    salts: bytes


def noted_in(data: bytes) -> WalIndex | None:
    """What an index file says; None if it can't be relied on, or if the database has all that the log had."""
    size = _INDEX_HEADER.size
    if len(data) < _BACKFILLED_AT + 4 or data[:size] != data[size : 2 * size]:
        return None
    frames, salts, checksum = _INDEX_HEADER.unpack_from(data)
    if struct.pack("=2I", *_checksum(data[: size - 8], (0, 0), "=")) != checksum:
        return None
    backfilled = int.from_bytes(data[_BACKFILLED_AT : _BACKFILLED_AT + 4], sys.byteorder)
    return WalIndex(frames, salts) if frames > backfilled else None


def check_end(log: Path, noted: WalIndex | None, taken: int) -> None:
    """Compares the frames that SQLite takes with those that there were.

    Args:
        log: may be missing.
        noted: from before SQLite opened the store, for then it makes the index anew.
        taken: how many frames it takes.

    Raises:
        CorruptRecord: acknowledged commits are missing at the end of the log.
    """
    if noted is None or taken >= noted.frames:
        return
    header = b""
    if log.exists():
        with log.open("rb") as file:
            header = file.read(_LOG_HEADER.size)
    if _is_whole(header) and header[16:24] != noted.salts:
        return  # a newer log: the machine went down before the index of it was on disk
    raise CorruptRecord(
        f"{log} is damaged: it had {noted.frames} pages of acknowledged commits, of which {taken} can be read; "
        f"restore a backup, or delete {log.name.removesuffix('-wal')}-shm to start without the others"
    )


def _is_whole(header: bytes) -> bool:
    if len(header) < _LOG_HEADER.size:
        return False
    magic, *_, first, second = _LOG_HEADER.unpack(header)
    return _checksum(header[:24], (0, 0), ">" if magic == _BIG_ENDIAN else "<") == (first, second)


def frames_taken(index: Path) -> int:
    """How many frames of the log SQLite takes, while a connection is open that has read it."""
    with index.open("rb") as file:
        return int(_INDEX_HEADER.unpack(file.read(_INDEX_HEADER.size))[0])


def check_log(log: Path, taken: int) -> None:
    """Looks behind the frames that SQLite takes.

    Raises:
        CorruptRecord: commits would be dropped that were acknowledged.
    """
    with log.open("rb") as file:
        header = file.read(_LOG_HEADER.size)
        if len(header) < _LOG_HEADER.size:
            return
        magic, _, page_size, _, *salts = _LOG_HEADER.unpack(header)
        order = ">" if magic == _BIG_ENDIAN else "<"
        file.seek(taken * (_FRAME_HEADER.size + page_size), 1)
        frames = _frames(iter(lambda: file.read(_FRAME_HEADER.size + page_size), b""), page_size)
        before = next(frames, None)
        was_committed = before is not None and before.is_commit
        for frame in frames:
            assert before is not None
            if list(frame.salts) != salts[:2] or _checksum(frame.covered, before.checksum, order) != frame.checksum:
                return
            if was_committed:
                raise CorruptRecord(
                    f"{log} is damaged: complete commits follow frame {taken + 1}, which can't be read; restore a "
                    "backup, or start with an empty directory if other nodes have the state"
                )
            before, was_committed = frame, frame.is_commit


def _frames(pieces: Iterator[bytes], page_size: int) -> Iterator[_Frame]:
    for piece in pieces:
        if len(piece) < _FRAME_HEADER.size + page_size:
            return
        _, size, first, second, *checksum = _FRAME_HEADER.unpack_from(piece)
        covered = piece[:8] + piece[_FRAME_HEADER.size :]
        yield _Frame(size > 0, (first, second), (checksum[0], checksum[1]), covered)


def _checksum(data: bytes, before: tuple[int, int], order: str) -> tuple[int, int]:
    first, second = before
    numbers = struct.unpack(f"{order}{len(data) // 4}I", data)
    for even, odd in zip(numbers[::2], numbers[1::2], strict=True):
        first = first + even + second & 0xFFFF_FFFF
        second = second + odd + first & 0xFFFF_FFFF
    return first, second
