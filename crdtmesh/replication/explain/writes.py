"""Lists who wrote each part of a value, and when, from the stamps that last-writer-wins types store anyway."""

import heapq
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.gil_yield import with_pauses
from crdtmesh.crdts.json.json_tree import Facts, Kind, Leaf, Node
from crdtmesh.crdts.maps.map_lww import LWW_MAP
from crdtmesh.crdts.maps.mixed_maps import MixedMap
from crdtmesh.crdts.maps.row import ROW_TYPE, field_writes
from crdtmesh.crdts.registers.register_fww import FWW_REGISTER
from crdtmesh.crdts.registers.register_lww import LWW_REGISTER, Cell
from crdtmesh.replication.agreement.registers import REGISTER_TYPE, by_rank, decoded, plain
from crdtmesh.replication.outputs import Write
from crdtmesh.replication.state.entries.events import AnyType

WRITES_MAX: Final = 1_000

# The response also has the entry's whole value, and must stay below the limit of a message.
VALUES_BYTES_MAX: Final = 1024 * 1024


class _Part(NamedTuple):
    """The concurrent writes of one part, the winner first. `is_read` is False if a read shows none of them."""

    path: str
    cells: list[Cell]
    is_read: bool = True


def writes_of(data_type: AnyType, store: Any) -> tuple[Write, ...]:
    """Returns up to `WRITES_MAX` writes. Parts with a losing write come first, and then the most recent parts."""
    found: list[Write] = []
    left_bytes = VALUES_BYTES_MAX
    parts = _register(store) if data_type.name == REGISTER_TYPE else _parts(data_type, store, "")
    for part in heapq.nlargest(WRITES_MAX, parts, key=_interest):
        for number, (time, replica_id, data) in enumerate(part.cells):
            fits = len(data) <= left_bytes
            left_bytes -= len(data) if fits else 0
            at_ms, is_read = Stamp(time, replica_id).physical_ms, part.is_read and number == 0
            found.append(Write(part.path, replica_id, at_ms, data if fits else None, is_read))
    return tuple(found[:WRITES_MAX])


def _interest(part: _Part) -> tuple[bool, Cell]:
    return len(part.cells) > 1 or not part.is_read, part.cells[0]


def _register(store: Any) -> Iterator[_Part]:
    """Yields an entry's register as a read sees it: a ballot outranks the clocks, and internal tags are hidden."""
    yield _Part("", [(cell[0], cell[1], values.encode(plain(decoded(cell)))) for cell in by_rank(store)])


def _parts(data_type: AnyType, store: Any, path: str) -> Iterator[_Part]:
    if data_type.name in (LWW_REGISTER.name, FWW_REGISTER.name):
        yield _Part(path, sorted(store.values(), reverse=data_type.name == LWW_REGISTER.name))
    elif data_type.name == LWW_MAP.name:
        for entry, cells in with_pauses(store.keys.items()):
            yield from _parts(LWW_REGISTER, cells, _below(path, str(values.decode(entry))))
    elif data_type.name == ROW_TYPE:
        for name, writes, is_read in field_writes(store):
            yield _Part(_below(path, name), writes, is_read)
    elif isinstance(data_type, MixedMap):
        for entry, inner in with_pauses(store.keys.items()):
            for held in data_type.held_in(entry, inner):
                for part in _parts(held.data_type, held.store, _below(path, held.key)):
                    yield _Part(part.path, part.cells, part.is_read and held.is_visible)
    elif isinstance(store, Facts):
        yield from _scalars(store.root, path, is_read=True)


def _scalars(place: Node | Leaf, path: str, *, is_read: bool) -> Iterator[_Part]:
    """Yields the scalars of a document. At one location, an object hides a list, and both hide scalars."""
    if isinstance(place, tuple):
        fact = place[1]
        if fact.kind is Kind.REGISTER:
            yield _Part(path, [(fact.time, fact.replica_id, fact.data)], is_read)
        return
    is_object = place.is_object
    if cells := place.writes:
        yield _Part(path, cells[::-1], is_read and not is_object and not place.is_list)
    for key, child in with_pauses(place.keys.items()):
        yield from _scalars(child, _below(path, key), is_read=is_read)
    for index, (_, uid) in enumerate(with_pauses(place.order)):
        yield from _scalars(place.elements[uid], f"{path}[{index}]", is_read=is_read and not is_object)


def _below(path: str, key: str) -> str:
    return f"{path}.{key}" if path else key
