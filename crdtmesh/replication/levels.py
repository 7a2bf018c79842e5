"""Consistency levels: how many voters an operation waits for, and which nodes are voters.

`local` waits for this node's disk. `to(n)`, `majority` and `all` wait until that many voters have applied an update and
have it on disk. The voter list is replicated state: an add-wins set of node names in the system `_mesh`. A node adds
itself once it has caught up. It is removed when it leaves or an operator removes it; removals need a majority and
happen one at a time (`REMOVAL_KEY`). The failure detector alone *never* changes the list, because if both sides of a
partition shrank their lists, each side would be a majority. With `voters_max`, a majority decides on additions too.
"""

from functools import lru_cache
from typing import Final

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.common.levels import (
    LOCAL,
    MAJORITY,
    READ_LEVEL_METADATA,
    WRITE_LEVEL_METADATA,
    Level,
    LevelKind,
    parse_level,
)
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey

__all__ = [
    "CANDIDATES_KEY",
    "FOUNDED_KEY",
    "LOCAL",
    "MAJORITY",
    "MESH_SYSTEM",
    "NON_VOTERS_KEY",
    "READ_LEVEL_METADATA",
    "REMOVAL_KEY",
    "REMOVED_FROM_KEY",
    "VOTERS_PREFIX",
    "VOTERS_TYPE",
    "WRITE_LEVEL_METADATA",
    "Level",
    "LevelKind",
    "needed",
    "parse_level",
    "quorum",
    "voters_key",
]

VOTERS_PREFIX: Final[str] = mesh_kinds.VOTERS.prefix
VOTERS_TYPE: Final[str] = mesh_kinds.VOTERS.type_name

NON_VOTERS_KEY: Final[EntryKey] = mesh_kinds.NON_VOTERS.key()
"""The entry that lists the members which need not be voters. Under `voters_max` it lists the voters too."""

CANDIDATES_KEY: Final[EntryKey] = mesh_kinds.CANDIDATES.key()
"""The entry with the mesh's `voters_max` and each node's settings for it.

It shares the shard of the non-voter list, so that a new node receives both together.
"""

REMOVAL_KEY: Final[EntryKey] = mesh_kinds.NEXT_REMOVAL.key()
"""The entry in which a majority records which node is removed from the voter lists next."""

REMOVED_FROM_KEY: Final[EntryKey] = mesh_kinds.REMOVED_FROM.key()
"""The entry that names the voter list from which a node was last removed under `voters_max`.

It is written atomically with the removal, so it shares the list's shard. See `VoterRegistrations.is_early`.
"""

FOUNDED_KEY: Final[EntryKey] = mesh_kinds.BOOTSTRAP.key()
"""The entry that records which node created the mesh, and how long that node was the only voter.

If two single-node meshes meet, this age decides which of them joins the other.
"""


def quorum(voters: int, *, min_cap: int = 0, extra: int = 0, expected_nodes: int = 0) -> int:
    """Returns the number of voters, including this node, that form a majority.

    Args:
        voters: length of the voter list.
        min_cap: a lower bound on the result, itself capped at `voters`.
        extra: voters to add to the majority. With 1, quorums still overlap after one change of the voter list.
        expected_nodes: planned size of the cluster. The result is at least a majority of this size, even if the voter
            list is still shorter. Otherwise two new nodes could each be a majority of one.
    """
    counted = min(voters, max(voters // 2 + 1 + extra, min_cap))
    return max(counted, expected_nodes // 2 + 1) if expected_nodes > 0 else counted


def needed(level: Level, voters: int, *, expected_nodes: int = 0) -> int:
    """Returns the number of voters that a level requires.

    The result is at least 1, so an empty voter list never satisfies a level. `all` never requires less than a majority.
    """
    if level.kind is LevelKind.TO:
        return level.count
    if level.kind is LevelKind.MAJORITY:
        counted = quorum(voters, min_cap=level.min_cap, extra=level.extra, expected_nodes=expected_nodes)
        return max(1, counted)
    if level.kind is LevelKind.ALL:
        return max(1, voters, quorum(voters, expected_nodes=expected_nodes))
    return 1


@lru_cache(maxsize=256)  # each quorum request looks up the voters several times
def voters_key(system: str) -> EntryKey:
    """Returns the key of the entry that holds a system's voter list."""
    return EntryKey(MESH_SYSTEM, VOTERS_PREFIX + system, VOTERS_TYPE)
