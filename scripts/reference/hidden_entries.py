"""The table of hidden entries in the design page of replication."""

import re
from typing import Final

from crdtmesh.replication.hidden.kind import HiddenKind
from crdtmesh.replication.hidden.rules import KINDS

_BLOCK: Final = re.compile(r"(?<=<!-- hidden entries -->\n).*?(?=<!-- end -->)", re.DOTALL)
_HEADS: Final = ("Key", "Type", "Content", "Owner", "A change", "A transfer", "A deletion", "Readers")


def with_hidden_entries(page: str) -> str:
    """Returns the page with its table rewritten."""
    rows = [_HEADS, ["---"] * len(_HEADS), *map(_cells, KINDS)]
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    return _BLOCK.sub(lambda _: f"\n{table}\n", page)


def _cells(kind: HiddenKind) -> list[str]:
    key = f"{kind.prefix}…{kind.mark}" if kind.mark else kind.prefix or "NODE"
    shown = key.replace("\0", "␀").replace("\x1f", "␟")
    treatments = (kind.change, kind.transfer, kind.deletion, kind.listing)
    return [f"`{shown}`", kind.type_name, kind.content, f"`{kind.owner}`", *(each.value for each in treatments)]
