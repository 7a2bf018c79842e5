"""Warnings about voters that can't confirm writes: they are unreachable, read-only or not caught up."""

import shlex
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

import gossip
from crdtmesh.node.mesh_tag import TAG, decode
from crdtmesh.node.warnings.catalog import Condition


class _Unable(NamedTuple):
    """The voters that can't confirm writes, grouped by reason. Each is in exactly one group.

    Attributes:
        voters: the total number of voters, including the healthy ones.
        absent: voters that are not present or have no link to this node.
        broken: voters whose disk has refused a write, or whose database is unreachable.
        behind: voters that have not caught up since they started.
    """

    voters: int
    absent: Sequence[str]
    broken: Sequence[str]
    behind: Sequence[str]

    @property
    def spare(self) -> int:
        """How many more voters may fail without losing the majority; negative if it is already lost."""
        return self.voters - len(self.absent) - len(self.broken) - len(self.behind) - (self.voters // 2 + 1)

    def consequence(self, named: Sequence[str]) -> str:
        """Returns a clause to append to these names if the majority is lost or at risk, or else an empty string."""
        share = f"{len(named)} of {self.voters}"
        if self.spare < 0:
            return f" ({share}: no majority is left, so requests that need a majority wait)"
        return f" ({share}: one more failure loses the majority)" if self.spare == 0 else ""


def voter_warnings(node: str, present: Collection[gossip.Member], voters: Collection[str]) -> list[str]:
    """Returns the warnings about voters.

    Args:
        node: this node's name. Its own problems are reported by other warnings.
        present: this node, and the live nodes of this mesh that have a link to it.
        voters: names of all voters, including those that are gone.
    """
    unable = _sorted_out(present, voters)
    found = []
    if unable.absent:
        lacking = f", and {_names(unable.behind)} can't count toward quorum until more voters are back"
        share = unable.consequence(unable.absent) + (lacking if unable.behind else "")
        first, *others = unable.absent
        name = shlex.quote(first) + (", or the same with another of these names" if others else "")
        found.append(Condition.VOTERS_AWAY.says(names=_names(unable.absent), share=share, name=name))
    elif unable.behind and unable.spare < 0 and node not in unable.behind:
        share = unable.consequence(unable.behind)
        found.append(Condition.VOTERS_BEHIND.says(names=_names(unable.behind), share=share))
    outages = {each.name for each in present if (tag := decode(each.tags.get(TAG, ""))) and tag.has_store_outage}
    if waiting := [name for name in unable.broken if name != node and name in outages]:
        share = unable.consequence(unable.broken)
        found.append(Condition.VOTERS_WITHOUT_DATABASE.says(names=_names(waiting), share=share))
    if broken := [name for name in unable.broken if name != node and name not in outages]:
        found.append(Condition.VOTERS_BROKEN.says(names=_names(broken), share=unable.consequence(unable.broken)))
    return found


def _sorted_out(present: Collection[gossip.Member], voters: Collection[str]) -> _Unable:
    tags = {each.name: decode(each.tags.get(TAG, "")) for each in present if each.name in voters}
    broken = sorted(name for name, tag in tags.items() if tag is not None and tag.is_read_only)
    behind = sorted(name for name, tag in tags.items() if tag is not None and tag.is_uncounted and name not in broken)
    return _Unable(len(voters), sorted({*voters} - tags.keys()), broken, behind)


def _names(names: Iterable[str]) -> str:
    return ", ".join(map(repr, names))
