"""Fuzz targets for streams: clients' cursors and page tokens, and the segments and receipts that peers have stored."""

import base64
from contextlib import suppress
from typing import Final

from crdtmesh.crdts.errors import CodecError, CrdtError
from crdtmesh.replication.errors import CursorRefused
from crdtmesh.replication.streams import cursors, layout, retries, segments
from crdtmesh.replication.streams.following import Follower
from crdtmesh.replication.streams.index import Index
from crdtmesh.replication.streams.reading import Page, Selection
from crdtmesh.wire import values
from tests.fuzz.engine import Target

_HEAD: Final = layout.head_key("farm", "soil")


def _cursors() -> list[bytes]:
    cursor = cursors.Cursor(clock_ms=7_200_000)
    cursor.done.update({"0123456789abcdef": [(0, 9), (20, 1_500)], "f" * 16: [(10, 10)]})
    cursor.ends_ms["f" * 16] = 3_600_000
    texts = [cursors.cursor_text(_HEAD, cursor), cursors.text_of([1_900_000_000_000, "n1", 7, "f" * 16, -1])]
    return [b"now", *(base64.urlsafe_b64decode(text + "==") for text in texts)]


def _cursor(data: bytes) -> None:
    index = Index(_HEAD, lambda _: None, retries.ReceiptIndex())
    for text in (data.decode(errors="replace"), base64.urlsafe_b64encode(data).decode()):
        with suppress(CursorRefused):
            batch = Follower(_HEAD, text).take(index, 0)
            assert batch is not None
            assert batch.cursor == cursors.cursor_text(_HEAD, cursors.parse_cursor(_HEAD, batch.cursor))
        with suppress(CursorRefused):
            assert not list(Page(index, Selection(None, 0, 1, 0), text).reading())


def _segments() -> list[bytes]:
    rows = [
        segments.row_of(1_900_000_000_000 + n, f"s{n % 2}", {"moisture": n / 2, "tags": [b"", None]}) for n in range(9)
    ]
    return [bytes([count]) + segments.encode(rows[:count]) for count in (1, 2, 9)]


def _segment(data: bytes) -> None:
    with suppress(CodecError, CrdtError):
        rows = segments.decode(data[1:], sum(data[:1]))
        assert rows == segments.decode(segments.encode(rows), len(rows))
        for _, _, value in rows:
            values.data_from_plain(segments.unpacked(value))


def _receipts() -> list[bytes]:
    return [retries.pack([retries.Receipt(bytes(16), 0, 4, 0), retries.Receipt(b"d" * 16, 5, 5, 1_900_000_000_000)])]


def _receipt(data: bytes) -> None:
    receipts, index = retries.unpack(data), retries.ReceiptIndex()
    assert receipts == retries.unpack(retries.pack(receipts))
    index.add(1, receipts)
    assert all(index.find(each.digest, each.sent_ms) for each in receipts)
    index.remove(1, receipts)
    assert not any(index.find(each.digest, each.sent_ms) for each in receipts)


TARGETS: Final = (
    Target("stream_cursor", ("crdtmesh.replication.streams.",), _cursors, _cursor),
    Target("stream_receipts", ("crdtmesh.replication.streams.",), _receipts, _receipt),
    Target("stream_segment", ("crdtmesh.replication.streams.",), _segments, _segment),
)
