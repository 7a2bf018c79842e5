"""Codec of JSON documents. The tree is written from the root, and each location (`place`) appears once.

    place     = header (element? contents)
    element   = shared suffix (replica n)?       in a list: its position, as the prefix shared with the previous element
                                                 and the rest; then the dot that created it
    contents  = writes objects keys lists elements places, each as the header says

Three measures keep the encoding small. The keys and positions of a path are written once for all facts below it. Times
are written as differences. A single bit says that an element has the same dot as its scalar.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate, chain, repeat
from operator import lt, sub
from typing import Any, Final, TypeVar

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.clock import TIME_MAX
from crdtmesh.crdts.core.codec import MESSAGE_SIZE_BYTES_MAX, Reader, Writer, require_ascending
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot
from crdtmesh.crdts.core.gil_yield import pause
from crdtmesh.crdts.core.scalars import pack_scalar
from crdtmesh.crdts.core.stores import DotSet, dot_set, dots_of
from crdtmesh.crdts.errors import CodecError, InvalidValue
from crdtmesh.crdts.json.json_tree import Fact, Facts, Kind, Leaf, Node, Path, Uid, scalar_leaves, uids_of
from crdtmesh.crdts.json.positions import first_digit, require_position

T = TypeVar("T")

STEPS_MAX: Final = 16
"""Maximum number of steps in a path.

With the root and an empty container at the end, a document has at most 17 nested containers. It therefore fits within
the 28 levels of a value, even inside four nested maps (`map_or`).
"""

KEY_BYTES_MAX: Final = 4096
"""Maximum size of an object key in canonical bytes.

A write whose path has 16 such keys still fits in a peer link's 256 KiB payload.
"""

POSITIONS_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum total size of the decoded positions in a message.

Shared prefixes are written once, so without a limit a small message could expand to a thousand times its size. The
limit allows 190 bytes for each of the 350,000 elements that fit in a 4 MiB entry. It grows in proportion if a caller
raises the limit on the message's own size.
"""

_WRITES: Final = 0b11
"""Mask of the header bits that give the number of scalar writes.

0: none. 1: one. 2: several, and their count follows. 3: one, whose dot is the dot that created the element.
"""
_ONE: Final = 1
_SEVERAL: Final = 2
_MAKER: Final = 3
_OBJECT: Final = 4
_KEYS: Final = 8
_LIST: Final = 16
_ELEMENTS: Final = 32
_PLACES: Final = 64
_HEADER_MAX: Final = 127

_ROW: Final = 256
"""Maximum number of locations that are encoded as one batch.

If a batch contains a container or an edited list element, its locations are written one by one.
"""

_ONE_PACKED: Final = pack_scalar(_ONE)
_MAKER_PACKED: Final = pack_scalar(_MAKER)


def require_key(key: str) -> None:
    """Checks that a key is valid and not too long.

    Raises:
        InvalidValue: the key is longer than `KEY_BYTES_MAX`, or is not valid Unicode.
    """
    size = len(values.encode(key))
    if size > KEY_BYTES_MAX:
        raise InvalidValue(f"key of {size} bytes exceeds {KEY_BYTES_MAX}; keep long texts as values")


def write_facts(facts: Facts, writer: Writer) -> None:
    """Writes a document. Its context must have been written first."""
    _Encoder(writer).place(facts.root, None, b"")


def read_facts(reader: Reader) -> Facts:
    """Reads a document. Its context must have been read first.

    Raises:
        CodecError: the items are not a canonical document.
    """
    decoder = _Decoder(reader)
    decoder.root()
    return Facts(decoder.facts)


class _Encoder:
    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self._time = 0

    def place(self, node: Node | Leaf, uid: Uid | None, before: bytes) -> None:
        """Writes one location and everything below it.

        Args:
            node: the location.
            uid: its identity if it is a list element, otherwise None.
            before: position of the previous element, in the order of identities.
        """
        writer = self._writer
        if isinstance(node, tuple):
            self._leaf(*node, uid, before)
            return
        writes, objects, lists, places = (
            [dot for dot, fact in node.facts.items() if fact.kind is kind] for kind in Kind
        )
        code = min(len(writes), _SEVERAL)
        if uid is not None and writes == [uid.dot]:
            code = _MAKER
        writer.integer(
            code
            | (_OBJECT if objects else 0)
            | (_KEYS if node.keys else 0)
            | (_LIST if lists else 0)
            | (_ELEMENTS if node.elements else 0)
            | (_PLACES if places else 0)
        )
        if uid is not None:
            self._element(uid, before, with_dot=code != _MAKER)
        self._writes(node, writes)
        _write_dots(writer, objects)
        if node.keys:
            self._keys(node.keys)
        _write_dots(writer, lists)
        if node.elements:
            self._elements(node.elements)
        if places:
            writer.integer(len(places))
            for rank, dot in writer.ranked(places):
                writer.integer(rank)
                writer.binary(node.facts[dot].data)

    def _leaf(self, dot: Dot, fact: Fact, uid: Uid | None, before: bytes) -> None:
        """Fast path of `place` for a location with a single fact."""
        writer = self._writer
        is_maker = uid is not None and uid.dot == dot
        if fact.kind is Kind.REGISTER:
            writer.integer(_MAKER if is_maker else _ONE)
        else:
            writer.integer(_OBJECT if fact.kind is Kind.OBJECT else _LIST)
        if uid is not None:
            self._element(uid, before, with_dot=fact.kind is not Kind.REGISTER or not is_maker)
        if fact.kind is Kind.REGISTER:
            self._write(dot, fact)
        else:
            writer.dots(dot)

    def _keys(self, keys: Mapping[str, Node | Leaf]) -> None:
        """Writes the keys of an object with their values. Consecutive scalars are encoded in batches."""
        self._writer.integer(len(keys))
        names = list(keys)
        ordered = sorted(zip(values.encode_all(names), names, strict=True))
        for at in range(0, len(ordered), _ROW):
            pause()
            row = ordered[at : at + _ROW]
            leaves = _scalars_of([keys[key] for _, key in row])
            if leaves is not None:
                columns = zip([name for name, _ in row], repeat(_ONE_PACKED), *self._written(leaves))
                self._writer.packed(list(chain.from_iterable(columns)))
                continue
            for name, key in row:
                self._writer.value(name)
                self.place(keys[key], None, b"")

    def _elements(self, elements: Mapping[Uid, Node | Leaf]) -> None:
        """Writes the elements of a list. Consecutive scalars that were never edited are encoded in batches."""
        self._writer.integer(len(elements))
        ordered = sorted(elements)
        before = b""
        for at in range(0, len(ordered), _ROW):
            pause()
            row = ordered[at : at + _ROW]
            leaves = _scalars_of([elements[uid] for uid in row])
            if leaves is not None and [uid[2] for uid in row] == [dot for dot, _ in leaves]:
                self._made([uid[0] for uid in row], leaves, before)
            else:
                for uid in row:
                    self.place(elements[uid], uid, before)
                    before = uid.position
            before = row[-1].position

    def _made(self, positions: list[bytes], leaves: list[Leaf], before: bytes) -> None:
        """Writes a batch of list scalars that were never edited: for each, the header, the position and the write."""
        shared = list(map(_shared, [before, *positions], positions))
        rests = [position[length:] for position, length in zip(positions, shared, strict=True)]
        columns = zip(  # not strict, because `repeat` is infinite
            repeat(_MAKER_PACKED), map(pack_scalar, shared), map(pack_scalar, rests), *self._written(leaves)
        )
        self._writer.packed(list(chain.from_iterable(columns)))

    def _written(self, leaves: Sequence[Leaf]) -> tuple[Iterator[bytes], Iterator[bytes], list[bytes]]:
        """Batch version of `_write`. Returns the packed ranks, time differences and values as three columns."""
        ranks = self._writer.ranks([dot for dot, _ in leaves])
        times = [fact[2] for _, fact in leaves]
        differences = map(sub, times, [self._time, *times])
        self._time = times[-1]
        return map(pack_scalar, ranks), map(pack_scalar, differences), [fact[4] for _, fact in leaves]

    def _element(self, uid: Uid, before: bytes, *, with_dot: bool) -> None:
        shared = _shared(before, uid.position)
        self._writer.integer(shared)
        self._writer.binary(uid.position[shared:])
        if with_dot:
            self._writer.replica(uid.dot >> DOT_BITS)
            self._writer.integer(uid.dot & N_MAX)

    def _writes(self, node: Node, writes: list[Dot]) -> None:
        writer = self._writer
        if len(writes) > 1:
            writer.integer(len(writes))
        for _, dot in writer.ranked(writes):
            self._write(dot, node.facts[dot])

    def _write(self, dot: Dot, fact: Fact) -> None:
        writer = self._writer
        writer.dot(dot)
        writer.integer(fact.time - self._time)
        writer.value(fact.data)
        self._time = fact.time


class _Decoder:
    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._time = 0
        scaled_bytes = POSITIONS_BYTES_MAX * reader.size_bytes_max // MESSAGE_SIZE_BYTES_MAX
        self._limit_bytes = self._room = max(POSITIONS_BYTES_MAX, scaled_bytes)
        # The run (see `positions`) of the previous position. Most elements of a list share a run, so it is parsed only
        # once.
        self._run = b""
        self.facts: dict[Dot, Fact] = {}

    def root(self) -> None:
        header = self._reader.integer(_HEADER_MAX)
        if header == 0:
            return
        if header != _KEYS:
            raise CodecError(f"a document is an object with keys, got {header}")
        self._contents((), header, None)

    def _place(self, path: Path) -> None:
        """Reads the content under a key."""
        header = self._reader.integer(_HEADER_MAX, least=1)
        if header & _WRITES == _MAKER or header & _PLACES:
            raise CodecError("only elements of lists have a dot that made them, and places")
        self._contents(path, header, None)

    def _contents(self, path: Path, header: int, maker: Dot | None) -> None:
        if len(path) > STEPS_MAX:
            raise CodecError(f"a document is nested deeper than {STEPS_MAX}")
        if header & _WRITES != _MAKER:
            self._writes(path, header & _WRITES, maker)
        if header & _OBJECT:
            self._marks(path, Kind.OBJECT)
        if header & _KEYS:
            self._keys(path)
        if header & _LIST:
            self._marks(path, Kind.LIST)
        if header & _ELEMENTS:
            self._elements(path)
        if header & _PLACES:
            ranks = self._several(lambda: self._moved(path))
            require_ascending(ranks)

    def _writes(self, path: Path, code: int, maker: Dot | None) -> None:
        if code == _ONE:
            self._write(path, maker)
        elif code == _SEVERAL:
            ranks = self._several(lambda: self._write(path, None), least=2)
            require_ascending(ranks)

    def _write(self, path: Path, maker: Dot | None) -> int:
        rank = self._reader.rank()
        dot = self._reader.dot_at(rank)
        if dot == maker:
            raise CodecError("an element whose only write is the one that made it has a shorter form")
        self._scalar(path, dot)
        return rank

    def _scalar(self, path: Path, dot: Dot) -> None:
        reader = self._reader
        time = self._time + reader.integer(TIME_MAX, least=-TIME_MAX)
        data = reader.value()
        if not 0 <= time <= TIME_MAX or data[0] in _CONTAINERS:
            raise CodecError("expected a time of 63 bits and a scalar")
        self._time = time
        self.facts[dot] = Fact(path, Kind.REGISTER, time, reader.table.id_of(dot >> DOT_BITS), data)

    def _marks(self, path: Path, kind: Kind) -> None:
        dots: DotSet = self._reader.dots()
        fact = Fact(path, kind)
        self.facts.update((dot, fact) for dot in dots_of(dots))

    def _keys(self, path: Path) -> None:
        left = self._count()
        names: list[bytes] = []
        while left:
            pause()
            found = self._keyed(path, left)
            names += found or [self._key(path)]
            left -= len(found) or 1
        require_ascending(names)

    def _keyed(self, path: Path, limit: int) -> list[bytes]:
        """Reads a batch of consecutive keys with scalar values and returns the keys, or [] if no batch follows."""
        if len(path) >= STEPS_MAX:
            return []
        keys, _, ranks, times, data = self._reader.alike(5, 1, _ONE, min(limit, _ROW))
        if not keys:
            return []
        if set(map(type, keys)) != {str}:
            raise CodecError("expected keys that are text")
        names = values.canonical_all(keys)
        if max(map(len, names)) > KEY_BYTES_MAX:
            raise CodecError(f"expected keys of at most {KEY_BYTES_MAX} bytes")
        self._scalars([(*path, key) for key in keys], self._reader.dots_at(ranks), times, data)
        return names

    def _scalars(self, paths: list[Path], dots: list[Dot], times: list[Any], data: list[Any]) -> None:
        """Batch version of `_scalar`: validates the columns and records a fact for each path."""
        if set(map(type, times)) != {int} or not values.are_scalars(data):
            raise CodecError("expected columns of times and scalars")
        reached = list(accumulate(times, initial=self._time))
        if min(reached) < 0 or max(reached) > TIME_MAX:
            raise CodecError("expected times of 63 bits")
        self._time = reached[-1]
        contents, table = values.canonical_all(data), self._reader.table
        first, last = min(dots) >> DOT_BITS, max(dots) >> DOT_BITS
        if first == last:
            of_one = table.id_of(first)
            self.facts.update(scalar_leaves(paths, dots, contents, times=reached[1:], replica_id=of_one))
            return
        for path, dot, time, content in zip(paths, dots, reached[1:], contents, strict=True):
            self.facts[dot] = Fact(path, Kind.REGISTER, time, table.id_of(dot >> DOT_BITS), content)

    def _key(self, path: Path) -> bytes:
        name = self._reader.value()
        key = values.decode(name)
        if not isinstance(key, str) or len(name) > KEY_BYTES_MAX:
            raise CodecError(f"expected a key of at most {KEY_BYTES_MAX} bytes")
        self._place((*path, key))
        return name

    def _moved(self, path: Path) -> int:
        rank = self._reader.rank()
        dot = self._reader.dot_at(rank)
        data = self._reader.binary()
        require_position(data)
        self.facts[dot] = Fact(path, Kind.PLACE, data=data)
        return rank

    def _elements(self, path: Path) -> None:
        left = self._count()
        uids: list[Uid] = []
        while left:
            pause()
            before = uids[-1].position if uids else b""
            found = self._made(path, before, left)
            uids += found or [self._element(path, before)]
            left -= len(found) or 1
        if not all(map(lt, uids, uids[1:])):
            raise CodecError("expected the elements of a list in ascending order, each once")

    def _made(self, path: Path, before: bytes, limit: int) -> list[Uid]:
        """Reads a batch of list scalars that were never edited. Returns their identities, or [] if no batch follows."""
        if len(path) >= STEPS_MAX:
            return []
        reader = self._reader
        headers, shared, rests, ranks, times, data = reader.alike(6, 0, _MAKER, min(limit, _ROW))
        if not headers:
            return []
        if set(map(type, shared)) != {int} or set(map(type, rests)) != {bytes}:
            raise CodecError("expected columns of positions")
        positions: list[bytes] = []
        size = least = 0  # length of the previous position, and the offset of its number
        for length, rest in zip(shared, rests, strict=True):
            if 0 < least < length < size == length + len(rest) and rest[-1] == before[-1] and rest[0] != before[length]:
                before = before[:length] + rest  # fast path: same run, and a number of the same length
            else:
                before = self._position(before, length, rest)
                size, least = len(before), first_digit(before, self._run)
            positions.append(before)
        self._take_room(sum(map(len, positions)))
        dots = reader.dots_at(ranks)
        first, last = min(dots) >> DOT_BITS, max(dots) >> DOT_BITS
        if first == last:
            uids = uids_of(positions, reader.table.id_of(first), dots)
        else:
            makers = [reader.table.id_of(dot >> DOT_BITS) for dot in dots]
            uids = [Uid(*each) for each in zip(positions, makers, dots, strict=True)]
        self._scalars([(*path, uid) for uid in uids], dots, times, data)
        return uids

    def _position(self, before: bytes, shared: int, rest: bytes) -> bytes:
        """Builds and validates a position: the first `shared` bytes of the previous position, then `rest`."""
        if not 0 <= shared <= len(before) or (shared < len(before) and rest and rest[0] == before[shared]):
            raise CodecError("a position shares more with the one before than it says, or than there is")
        position = before[:shared] + rest
        self._run = require_position(position, run=self._run)
        return position

    def _take_room(self, size_bytes: int) -> None:
        self._room -= size_bytes
        if self._room < 0:
            raise CodecError(f"the positions of a document exceed {self._limit_bytes} bytes; raise size_bytes_max")

    def _element(self, path: Path, before: bytes) -> Uid:
        reader = self._reader
        header = reader.integer(_HEADER_MAX, least=1)
        shared = reader.integer(len(before))
        position = self._position(before, shared, reader.binary())
        self._take_room(len(position))
        if header & _WRITES == _MAKER:
            dot = reader.dot()
            uid = Uid(position, reader.table.id_of(dot >> DOT_BITS), dot)
            self._scalar((*path, uid), dot)
            if header == _MAKER and len(path) < STEPS_MAX:
                return uid
        else:
            replica = reader.replica()
            dot = replica << DOT_BITS | reader.integer(N_MAX, least=1)
            uid = Uid(position, reader.table.id_of(replica), dot)
        self._contents((*path, uid), header, uid.dot)
        return uid

    def _several(self, read: Callable[[], T], *, least: int = 1) -> list[T]:
        return [read() for _ in range(self._count(least=least))]

    def _count(self, *, least: int = 1) -> int:
        count = self._reader.count()
        if count < least:
            raise CodecError(f"expected at least {least} items, got {count}")
        return count


_CONTAINERS: Final = frozenset((*range(0xC7, 0xCA), *range(0xD4, 0xD9)))
"""The possible first bytes of a msgpack ext item, which is how lists and dicts are encoded."""


def _scalars_of(places: Sequence[Node | Leaf]) -> list[Leaf] | None:
    """Returns the locations as leaves if each holds exactly one scalar, otherwise None."""
    leaves = [place for place in places if isinstance(place, tuple) and place[1][1] is Kind.REGISTER]
    return leaves if len(leaves) == len(places) else None


def _write_dots(writer: Writer, dots: list[Dot]) -> None:
    several = dot_set(dots)
    if several is not None:
        writer.dots(several)


def _shared(before: bytes, position: bytes) -> int:
    """How many leading bytes two positions share."""
    if before[:-2] == position[:-2]:  # fast path: neighbours in a run usually differ only in the last digit
        length = len(position) - 2
        if before[length : length + 1] != position[length : length + 1]:
            return length
    length = min(len(before), len(position))
    differing = int.from_bytes(before[:length], "big") ^ int.from_bytes(position[:length], "big")
    return length - (differing.bit_length() + 7) // 8
