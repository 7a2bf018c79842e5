"""Reads the fields of many stored rows, several times faster than `Row.value`.

Stored bytes were validated when they arrived, so they are not validated again. An edit is also in the whole row that
it has renewed. A row with one whole row therefore reads as that, unless deltas have overtaken each other. Only such a
row, or one with concurrent writes, needs the rules of `row`.
"""

from typing import Any, Final

import msgpack

from crdtmesh.crdts.core import values
from crdtmesh.crdts.maps.nested import Nested
from crdtmesh.crdts.maps.row import MARK_KEY, NUL, ROW, WHOLE_KEY, has_creation

# A packed entry begins with the format, the replica ids, the key and the type. The context follows, and then the store.
_CONTEXT_AT: Final = 4
# A key with one write takes these items: the key, the number of writes, a rank, a time and the value.
_KEY_ITEMS: Final = 5
_BUFFER_BYTES: Final = 4_096


class _Decoder:
    """Decodes the values at one depth. It reuses its unpacker, which costs more to create than to run."""

    def __init__(self) -> None:
        self._inner: _Decoder | None = None
        self._unpacker: Any = None

    def container(self, code: int, payload: bytes) -> Any:
        unpacker = self._fed(payload)
        return tuple(unpacker) if code == values.LIST_CODE else dict(zip(unpacker, unpacker))  # noqa: B905

    def value(self, data: bytes) -> Any:
        return self._fed(data).unpack()

    def _fed(self, data: bytes) -> Any:
        if self._inner is None:
            self._inner = _Decoder()
            self._unpacker = msgpack.Unpacker(ext_hook=self._inner.container, read_size=_BUFFER_BYTES)
        self._unpacker.feed(data)
        return self._unpacker


class RowReader:
    """A reader for one thread. The fields of its results are in no order.

    Attributes:
        read_bytes: the stored size of all rows that it has read, by which a caller can pace itself.
    """

    def __init__(self) -> None:
        self.read_bytes = 0
        self._decoder = _Decoder()

    def of_store(self, store: Nested) -> dict[str, Any]:
        """Returns the fields of a decoded entry."""
        decoder = self._decoder
        row: dict[str, Any] | None = None
        for _, _, data in (wholes := store.keys.get(WHOLE_KEY, {})).values():
            self.read_bytes += len(data)
            if len(wholes) == 1:
                items = values.dict_after_time_in(data)  # saves decoding the list around the fields
                row = _fields_in(decoder.value(data)) if items is None else decoder.container(values.DICT_CODE, items)
        if row is None:
            return ROW.value(store)
        for key, writes in store.keys.items():
            if key != WHOLE_KEY and (key != MARK_KEY or NUL in row):
                for _, _, data in writes.values():
                    if not _has_edit(row, decoder.value(key), decoder.value(data)):
                        return ROW.value(store)
        return row

    def of_packed(self, data: bytes) -> dict[str, Any] | None:
        """Returns the fields of a packed entry, or None if the caller must decode it for `of_store`."""
        self.read_bytes += len(data)
        items: list[Any] = msgpack.unpackb(data, ext_hook=_unopened)
        try:
            start = items.index("", _CONTEXT_AT)
        except ValueError:
            return None
        count = items[start - 1]
        if type(count) is not int or len(items) - start != count * _KEY_ITEMS:
            return None
        row = _fields_in(self._opened(items[start + _KEY_ITEMS - 1]))
        if row is None:
            return None
        for at in range(start + _KEY_ITEMS, len(items), _KEY_ITEMS):
            key = items[at]
            if (key != NUL or NUL in row) and not _has_edit(row, key, self._opened(items[at + _KEY_ITEMS - 1])):
                return None
        return row

    def _opened(self, item: Any) -> Any:
        return self._decoder.container(item[0], item[1]) if type(item) is tuple else item


def _unopened(code: int, payload: bytes) -> tuple[int, bytes]:
    return code, payload


def _fields_in(whole: Any) -> dict[str, Any] | None:
    return whole[1] if has_creation(whole) and type(whole[1]) is dict else None


def _has_edit(row: dict[str, Any], key: Any, stored: Any) -> bool:
    """Whether a row has the value of an edit. `repr` tells 1 from 1.0 and from True, at any depth."""
    name, value = str(key), stored
    if name.startswith(NUL) and has_creation(stored):
        name, value = name[1:], stored[1]
    return name in row and repr(row[name]) == repr(value)
