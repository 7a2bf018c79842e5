"""Generates the table of features by kind of actor, from the data of the test that checks each cell."""

from __future__ import annotations

from reference.markdown import table
from tests.kinds.table import COLUMNS, PER_NODE, REFUSALS, Feature, Kind, works

_INTRODUCTION = """\
Each [kind of actor](../guides/actors.md) can be a named actor or a template with [instances](../guides/instances.md), \
and "yes" applies to both. The columns "history", "available" and "local" are single-writer actors with `history=`, \
`placement="available"` and `write="local"`. \
A [per-node actor](../guides/per-node-actors.md) has one instance on each node. \
Without a state, `client.answers` has only its first result. \
[A test](../../tests/kinds/test_features.py) runs every cell.
"""


def actor_kinds() -> str:
    """Returns the table of features, and the table of refusals."""
    features = [(feature.value, *(_cell(feature, family) for family in COLUMNS)) for feature in Feature]
    refusals = [(feature.value, refusal.needs, refusal.error) for feature, refusal in REFUSALS.items()]
    parts = (
        _INTRODUCTION,
        table(("feature", *COLUMNS), features),
        "## Refusals\n",
        table(("feature", "needs", "otherwise"), refusals),
    )
    return "\n".join(parts)


def _cell(feature: Feature, family: str) -> str:
    for_instances = works(feature, Kind(family, is_instance=True))
    if family == PER_NODE.family:
        return "yes" if for_instances else "no"
    if works(feature, Kind(family, is_instance=False)):
        return "yes" if for_instances else "named only"
    return "instances only" if for_instances else "no"
