"""The versions of a system's bases (`crdts.core.bases`), as a tree of steps that all nodes replicate.

A *step* names its parent and lists, for each shard, the dots that it adds. Its name is the hash of its bytes, so a name
means the same dots on every node. Steps are never deleted, so that a session token stays valid forever.

    root ── a ── b ── d      the tip: the deepest step, or of equally deep steps the one with the greatest name
                 └─── c      added during a partition

Contexts in memory are expressed against the tip. Any other version differs from the tip by the steps between the two.
"""

import hashlib
from array import array
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from crdtmesh.crdts.core.bases import Base, Differences, UnknownBase, toggle
from crdtmesh.crdts.core.codec import Reader, Writer, require_ascending
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.errors import CodecError

NAME_BYTES: Final = 8
ROOT: Final = bytes(NAME_BYTES)

# Number of other versions whose differences from the tip are cached. Peers and tokens mostly name the last few.
_CACHED_MAX: Final = 16


class StepRecord(NamedTuple):
    """One step. `data` is the name of its parent followed by its encoded dots. Records sort parents first."""

    depth: int
    name: bytes
    data: bytes


class _Tip(NamedTuple):
    """The newest version. It is replaced as a whole, because worker threads decode messages against it."""

    step: StepRecord
    bases: list[Base]
    differences: dict[bytes, dict[int, list[int]]]


def encode_step(parent: bytes, table: ReplicaTable, dots: Mapping[int, CausalContext]) -> bytes:
    """Encodes a step that adds these dots, by shard number."""
    writer = Writer(table)
    for number in sorted(dots):
        writer.integer(number)
        writer.context(dots[number])
    return parent + writer.finish()


def decode_step(data: bytes, table: ReplicaTable, shards: int) -> list[tuple[int, list[int]]]:
    """Returns the shard numbers of a step, each with its intervals. Raises `CodecError` if it is malformed."""
    reader = Reader(data[NAME_BYTES:], table)
    found: list[tuple[int, list[int]]] = []
    while not reader.is_at_end:
        found.append((reader.integer(shards - 1), reader.context().bounds))
    reader.finish()
    require_ascending([number for number, _ in found])
    return found


def step_name(data: bytes) -> bytes:
    """Returns the name of an encoded step."""
    return hashlib.blake2b(data, digest_size=NAME_BYTES, person=b"crdtmesh base").digest()


class BaseTree:
    """All steps of one system, and the bases of its shards at the tip.

    Attributes:
        checksum: equal on nodes that have the same steps; 0 without steps.
        shared: the latest tip that the linked peers had too. Session tokens name this version.
    """

    def __init__(self, table: ReplicaTable, shards: int) -> None:
        root = StepRecord(0, ROOT, b"")
        self._table: Final = table
        self._shards: Final = shards
        self._steps: Final = {ROOT: root}
        # The steps from the root to the tip, by depth, and all other steps, by name.
        self._trunk: Final = [root]
        self._branches: Final[dict[bytes, StepRecord]] = {}
        self._tip = _Tip(root, [], {})
        self.checksum = 0
        self.shared = ROOT

    def __contains__(self, name: bytes) -> bool:
        return name in self._steps

    @property
    def tip(self) -> bytes:
        """The name of the newest version."""
        return self._tip.step.name

    def base(self, shard: int) -> Base | None:
        """Returns a shard's newest base, or None if there are no steps."""
        return self._tip.bases[shard] if self._tip.bases else None

    def leads_to_tip(self, name: bytes) -> bool:
        """Returns whether a version is the tip or one of its ancestors, so that the tip has all its dots."""
        return name in self._steps and name not in self._branches

    def add(self, steps: Iterable[bytes]) -> list[StepRecord]:
        """Adds valid steps, parents first, and moves the tip. Skips those that are known or lack their parent.

        Returns the steps that were added.
        """
        added: list[StepRecord] = []
        for data in steps:
            name = step_name(data)
            parent = self._steps.get(data[:NAME_BYTES])
            if parent is not None and name not in self._steps:
                step = StepRecord(parent.depth + 1, name, data)
                self._steps[name] = self._branches[name] = step
                self.checksum ^= int.from_bytes(name, "big") >> 1
                added.append(step)
        if added and max(added) > self._tip.step:
            self._move_tip(max(added))
        return added

    def resolve(self, name: bytes) -> Differences:
        """Returns the dots of a base, against the tip. Its name is that of a step followed by the shard number.

        Raises:
            UnknownBase: the step has not arrived yet.
            CodecError: the name is malformed.
        """
        if len(name) != NAME_BYTES + 1 or name[-1] >= self._shards:
            raise CodecError(f"expected the name of a base, got {name[:16].hex()}")
        tip = self._tip
        step = self._steps.get(name[:-1])
        if step is None or not tip.bases:
            raise UnknownBase(f"base {name.hex()} is not known here")
        base = tip.bases[name[-1]]
        if step.name == tip.step.name:
            return Differences(base, [], [])
        by_shard = tip.differences.get(step.name)
        if by_shard is None:
            if len(tip.differences) >= _CACHED_MAX:
                tip.differences.clear()
            left, entered = self._path(tip.step, step)
            by_shard = tip.differences[step.name] = self._toggled([*left, *entered])
        toggled = by_shard.get(name[-1], [])
        holes = base.among(toggled)
        return Differences(base, toggle(toggled, holes), holes)

    def landmarks(self) -> list[bytes]:
        """Returns names from which a peer can tell most of the steps that are known here.

        They are the ends of all branches, and ancestors of the tip at doubling distances, as in Git's negotiation.
        """
        trunk = self._trunk
        parents = {step.data[:NAME_BYTES] for step in self._branches.values()}
        spaced = [trunk[-(1 << power)].name for power in range(len(trunk).bit_length())]
        return spaced + sorted(self._branches.keys() - parents)

    def missing(self, landmarks: Iterable[bytes], after: bytes, count: int) -> list[StepRecord]:
        """Returns up to `count` steps that a peer with these landmarks may lack, in order, after the step `after`."""
        start = self._steps.get(after, self._trunk[0])
        branches = self._branches.copy()
        depth = max(0, start.depth - 1)
        for landmark in landmarks:
            name = landmark
            while name in branches:
                name = branches.pop(name).data[:NAME_BYTES]
            if self.leads_to_tip(name):
                depth = max(depth, self._steps[name].depth)
        candidates = [*self._trunk[depth + 1 : depth + count + 2], *branches.values()]
        return sorted([step for step in candidates if step > start])[:count]

    def _move_tip(self, step: StepRecord) -> None:
        left, entered = self._path(self._tip.step, step)
        toggled = self._toggled([*left, *entered])
        for each in left:
            self._branches[each.name] = self._trunk.pop()
        for each in entered:
            self._trunk.append(self._branches.pop(each.name))
        before = self._tip.bases or [Base(b"", array("Q"), 0) for _ in range(self._shards)]
        bases = [base.advance(step.name + bytes((at,)), toggled.get(at, [])) for at, base in enumerate(before)]
        self._tip = _Tip(step, bases, {})
        self._table.resolve_base = self.resolve

    def _path(self, start: StepRecord, end: StepRecord) -> tuple[list[StepRecord], list[StepRecord]]:
        """Returns the steps to undo and then the steps to take in order to get from one version to another."""
        left: list[StepRecord] = []
        entered: list[StepRecord] = []
        while start.name != end.name:
            if start.depth >= end.depth:
                left.append(start)
                start = self._steps[start.data[:NAME_BYTES]]
            else:
                entered.append(end)
                end = self._steps[end.data[:NAME_BYTES]]
        return left, entered[::-1]

    def _toggled(self, steps: Iterable[StepRecord]) -> dict[int, list[int]]:
        """Returns, by shard, the dots that occur in an odd number of these steps."""
        found: dict[int, set[int]] = {}
        for step in steps:
            for number, bounds in decode_step(step.data, self._table, self._shards):
                found.setdefault(number, set()).symmetric_difference_update(bounds)
        return {number: sorted(each) for number, each in found.items()}
