"""Distinguishes a damaged SQLite write-ahead log from a log that a crash has truncated.

SQLite reads its log up to the first frame with a wrong checksum, and silently drops the rest. That is correct after a
crash, because the frames that were being written were never acknowledged. But each commit is synced before the next
commit begins. So if complete commits follow the bad frame, that frame was once intact and has been damaged since.

This check misses a damaged last commit, and a damaged header, which invalidates all frames. The index file reveals
both, because a killed process leaves it unchanged. It names the last frame of the last commit, and is written after
that commit is on disk, so it never names more frames than the log had.

After a crash of the whole machine the index may be lost, and a damaged last commit or header then goes undetected.

Source: SQLite, "WAL-mode File Format".
"""

import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from crdtmesh.persistence.errors import CorruptRecord

_LOG_HEADER: Final = struct.Struct(">8I")
"""Magic, version, page size, checkpoint number, two salts, two checksums."""

_FRAME_HEADER: Final = struct.Struct(">6I")
"""Page number, database size after a commit (0 in other frames), two salts, two checksums."""

_BIG_ENDIAN: Final = 0x377F0683

_INDEX_HEADER: Final = struct.Struct("=16xI12x8s8s")
"""Stored twice in the index file, in native byte order: number of frames, the log's salts, checksum."""

_BACKFILLED_AT: Final = 96
"""Offset in the index file of the number of frames that have been checkpointed into the database."""


class _Frame(NamedTuple):
    """A frame of the log. Its checksum is chained, so it also covers all earlier frames."""

    is_commit: bool
    salts: tuple[int, int]
    checksum: tuple[int, int]
    covered: bytes


class WalIndex(NamedTuple):
    """What the index file records about the log.

    Attributes:
        frames: the number of frames up to the end of the last commit.
        salts: identify the log; they change when the log is restarted.
    """

    frames: int
    salts: bytes


def noted_in(data: bytes) -> WalIndex | None:
    """Parses an index file. Returns None if it is invalid, or if all its frames have been checkpointed."""
    size = _INDEX_HEADER.size
    if len(data) < _BACKFILLED_AT + 4 or data[:size] != data[size : 2 * size]:
        return None
    frames, salts, checksum = _INDEX_HEADER.unpack_from(data)
    if struct.pack("=2I", *_checksum(data[: size - 8], (0, 0), "=")) != checksum:
        return None
    backfilled = int.from_bytes(data[_BACKFILLED_AT : _BACKFILLED_AT + 4], sys.byteorder)
    return WalIndex(frames, salts) if frames > backfilled else None


def check_end(log: Path, noted: WalIndex | None, taken: int) -> None:
    """Checks that SQLite accepts as many frames as the index file had recorded.

    Args:
        log: the write-ahead log, which may be missing.
        noted: the index as read before SQLite opened the store, because opening rebuilds the index.
        taken: the number of frames that SQLite accepts.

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
        return  # a newer log: the machine crashed before its index reached the disk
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
    """Returns the number of frames that SQLite accepts. A connection that has read the log must still be open."""
    with index.open("rb") as file:
        return int(_INDEX_HEADER.unpack(file.read(_INDEX_HEADER.size))[0])


def check_log(log: Path, taken: int) -> None:
    """Checks that no valid commits follow the first frame that SQLite rejects.

    Raises:
        CorruptRecord: acknowledged commits would be dropped.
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
