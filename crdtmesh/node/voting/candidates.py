"""The replicated table behind `voters_max`: the mesh's value, and each node's settings.

The mesh keeps its value for as long as any member, present or not, is configured with it. A rolling restart with
another value, or without the setting, therefore takes effect once, when the last such node has restarted.
"""

import contextlib
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.voting.choice import Rank
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import CANDIDATES_KEY
from crdtmesh.replication.replica import Replica

# The table's key for the mesh's value. No node has this name.
_LIMIT: Final = "voters_max"


class Candidate(NamedTuple):
    """What a node has published about itself. A setting that the node lacks is 0."""

    rank: Rank = Rank.ORDINARY
    voters_max: int = 0
    expected_nodes: int = 0


class Candidates:
    """Reads and writes the table. A write that the replica refuses is dropped, and the `chooser` repeats it."""

    def __init__(self, replica: Replica, *, wall_ms: Callable[[], int]) -> None:
        self._replica = replica
        self._wall_ms = wall_ms
        self._version = 0
        self._limit = 0
        self._by_name: dict[str, Candidate] = {}

    @property
    def limit(self) -> int:
        """The mesh's `voters_max`; 0 if it has none."""
        self._refresh()
        return self._limit

    @property
    def by_name(self) -> Mapping[str, Candidate]:
        """The nodes that have published their settings."""
        self._refresh()
        return self._by_name

    def record(self, node: str, candidate: Candidate | None) -> None:
        """Replaces a node's row, or with None removes it. Writes nothing if that would change nothing."""
        if self.by_name.get(node) != candidate:
            self._write(node, None if candidate is None else [int(field) for field in candidate])

    def update_limit(self) -> None:
        """Replaces the mesh's value if no member is configured with it."""
        configured = {candidate.voters_max for candidate in self.by_name.values()} - {0}
        limit = max(configured, default=0)
        if self.limit not in configured and limit != self.limit:
            self._write(_LIMIT, [limit] if limit else None)

    def _write(self, key: str, row: list[int] | None) -> None:
        operation = Operation("remove", (key,)) if row is None else Operation("put", (key, [*row]))
        with contextlib.suppress(ReplicationError):
            self._replica.update(CANDIDATES_KEY, [operation], ticket=None, wall_ms=self._wall_ms())

    def _refresh(self) -> None:
        view = self._replica.read(CANDIDATES_KEY)
        version = 0 if view is None else view.version
        if version == self._version:
            return
        self._version, self._limit, self._by_name = version, 0, {}
        rows = None if view is None else view.value()
        if not isinstance(rows, Mapping):
            return
        for name, row in rows.items():
            match row:
                case [int(limit)] if name == _LIMIT:
                    self._limit = limit
                case [int(rank), int(voters_max), int(expected_nodes), *_] if rank in tuple(Rank):
                    self._by_name[str(name)] = Candidate(Rank(rank), voters_max, expected_nodes)
