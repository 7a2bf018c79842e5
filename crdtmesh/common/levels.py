"""The names of consistency levels, shared by all layers. `crdtmesh.replication.levels` defines their meaning."""

import enum
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Literal

from crdtmesh.errors import MeshError

WRITE_LEVEL_METADATA: Final = "crdtmesh.write"
"""The key of a call's metadata that names the level of its writes."""

READ_LEVEL_METADATA: Final = "crdtmesh.read"
"""Likewise for a call that only reads."""

NODE_METADATA: Final = "crdtmesh.node"
"""The name of the node whose host is to run the call, where several may."""

OPERATION_METADATA: Final = "crdtmesh.operation"
"""The key of a call's metadata with its operation id: an operation done under that id is not done again."""

# A level counts nodes of one cluster; memberlist clusters are run up to a few thousand.
LEVEL_COUNT_MAX: Final = 9999

_NUMBER: Final = "[0-9]{1,4}"
_TO: Final = re.compile(rf"to\(({_NUMBER})\)")
_MAJORITY: Final = re.compile(rf"majority(?:\((?:min_cap=({_NUMBER}))?(?:(?<=[0-9]),)?(?:extra=({_NUMBER}))?\))?")


class LevelInvalid(MeshError):
    """The text names no level; nothing was applied."""

    outcome: Literal["not_applied"] = "not_applied"


class LevelKind(enum.Enum):
    """The four levels, for writes and for reads."""

    LOCAL = "local"
    TO = "to"
    MAJORITY = "majority"
    ALL = "all"


@dataclass(frozen=True, slots=True)
class Level:
    """A consistency level.

    Attributes:
        kind: which of the four.
        count: voters, for `to(n)` only.
        min_cap: for `majority` only: at least so many, as far as there are voters.
        extra: for `majority` only: so many beyond it; 1 covers one change of the voter list.
    """

    kind: LevelKind
    count: int = 0
    min_cap: int = 0
    extra: int = 0

    @property
    def is_local(self) -> bool:
        """This node's disk is all that it asks for."""
        return self.kind is LevelKind.LOCAL or (self.kind is LevelKind.TO and self.count <= 1)

    def __str__(self) -> str:
        """The text that `parse_level` reads."""
        if self.kind is LevelKind.TO:
            return f"to({self.count})"
        parts = [f"{name}={value}" for name, value in (("min_cap", self.min_cap), ("extra", self.extra)) if value]
        return f"{self.kind.value}({','.join(parts)})" if parts else self.kind.value


LOCAL: Final = Level(LevelKind.LOCAL)
MAJORITY: Final = Level(LevelKind.MAJORITY)


def parse_level(text: str) -> Level:
    """Reads `local`, `to(n)`, `majority`, `majority(min_cap=n,extra=n)` or `all`; the empty text is `local`.

    Raises:
        LevelInvalid: it is none of them; nothing was applied.
    """
    if text in ("", "local"):
        return LOCAL
    if text == "majority":  # as most calls that name a level have it; a regular expression takes ten times as long
        return MAJORITY
    if text == "all":
        return Level(LevelKind.ALL)
    written = text if isinstance(text, str) else ""  # a number, from a program that no type checker has read
    match = _TO.fullmatch(written)
    if match is not None and int(match[1]) > 0:
        return Level(LevelKind.TO, int(match[1]))
    match = _MAJORITY.fullmatch(written)
    if match is not None and not written.endswith(("()", ",)")):
        return Level(LevelKind.MAJORITY, min_cap=int(match[1] or 0), extra=int(match[2] or 0))
    raise LevelInvalid(
        f"level local, to(n), majority, majority(min_cap=n,extra=n) or all expected, {text!r:.64} found; "
        f"n is at most {LEVEL_COUNT_MAX}"
    )


def level_in(metadata: Mapping[str, str], name: str) -> Level | None:
    """The level that a call's metadata asks for under this name; None when it does not say.

    Raises:
        LevelInvalid: it is none.
    """
    asked = metadata.get(name)
    return None if asked is None else parse_level(asked)
