"""Consistency levels: how many voters an operation waits for, and which nodes are voters.

A level counts *voters*. `local` is this node's disk. `to(n)`, `majority` and `all` are so many voters that have applied
an update and have it on disk. The voter list is replicated state: an add-wins set of node names in the system `_mesh`.
A node that caught up adds itself; it is taken off when it leaves or an operator removes it, by the word of a majority
and one at a time (`REMOVAL_KEY`). The failure detector *never* changes the list: if both halves of a split shrank their
count, both would be a majority.
"""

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
from crdtmesh.replication.outputs import EntryKey

__all__ = [
    "ABSTAINING_KEY",
    "FOUNDED_KEY",
    "LOCAL",
    "MAJORITY",
    "MESH_SYSTEM",
    "READ_LEVEL_METADATA",
    "REMOVAL_KEY",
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

VOTERS_PREFIX: Final = "voters/"
VOTERS_TYPE: Final = "ORSet"

ABSTAINING_KEY: Final = EntryKey(MESH_SYSTEM, "abstaining\x1f", VOTERS_TYPE)
"""The entry with the names of nodes that hold all state and never vote."""

REMOVAL_KEY: Final = EntryKey(MESH_SYSTEM, "removal\x1f", "LWWRegister")
"""The entry in which a majority writes down which node is taken off the voter lists next."""

FOUNDED_KEY: Final = EntryKey(MESH_SYSTEM, "founded\x1f", "LWWRegister")
"""The entry with the name of the first voter, and for how long it was the only one."""


def quorum(voters: int, *, min_cap: int = 0, extra: int = 0, expected_nodes: int = 0) -> int:
    """How many voters, this node among them, make a majority.

    Args:
        voters: length of the voter list.
        min_cap: at least so many, as far as there are voters.
        extra: so many beyond the majority; 1 covers one change of the list.
        expected_nodes: size of the finished cluster; its majority is a floor that a short voter list does not lower,
            so that two fresh nodes are not each a majority of one.
    """
    counted = min(voters, max(voters // 2 + 1 + extra, min_cap))
    return max(counted, expected_nodes // 2 + 1) if expected_nodes > 0 else counted


def needed(level: Level, voters: int, *, expected_nodes: int = 0) -> int:
    """How many voters a level asks for, at least 1: with an empty list nobody can be counted.

    `all` is never less than a majority would be.
    """
    if level.kind is LevelKind.TO:
        return level.count
    if level.kind is LevelKind.MAJORITY:
        counted = quorum(voters, min_cap=level.min_cap, extra=level.extra, expected_nodes=expected_nodes)
        return max(1, counted)
    if level.kind is LevelKind.ALL:
        return max(1, voters, quorum(voters, expected_nodes=expected_nodes))
    return 1


def voters_key(system: str) -> EntryKey:
    """The entry with the voter list of a system."""
    return EntryKey(MESH_SYSTEM, VOTERS_PREFIX + system, VOTERS_TYPE)
