"""Generates the reference of the warnings in a node's log."""

from __future__ import annotations

import itertools
import re
from typing import Final

from crdtmesh.observability.meanings import meanings
from reference.markdown import code, table

_HEAD: Final = """
Each log line has an event name. This page lists the events at the levels `warning`, `error` and `critical`.
`crdtmesh warnings EVENT` prints the same text, and `crdtmesh status` shows the warnings that still apply. Events that
a peer or a client can trigger are logged at most a few times per second, but the [metrics](metrics.md) count them all.
"""


def warnings() -> str:
    """Returns the page of all warnings, with a table for each group."""
    parts = [_HEAD]
    for group, found in itertools.groupby(meanings(), lambda each: each.group):
        rows = ((code(each.events), _linked(each.means), _linked(each.do)) for each in found)
        parts.append(f"## {group}\n\n{table(('event', 'meaning', 'what to do'), rows)}")
    return "\n".join(parts)


def _linked(text: str) -> str:
    """Adjusts links that are relative to `docs/` for a page in `docs/reference/`."""
    return re.sub(r"\]\((?!reference/)", "](../", text).replace("](reference/", "](")
