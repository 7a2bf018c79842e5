"""Matches the FIELD of `crdtmesh actors migrate --drop FIELD` against the path of a stored field."""

import re
from collections.abc import Sequence


def field_steps(text: str) -> list[str]:
    """Splits a path such as `lines[0].note` into its names. Indexes and keys in brackets are left out."""
    return [step.strip() for step in re.sub(r"\[[^\[\]]*\]", "", text).split(".") if step.strip()]


def selects(steps: Sequence[str], path: Sequence[str | int]) -> bool:
    """Whether `path` ends with the last step, and passes through the other steps in their order."""
    ancestors = iter(path[:-1])
    return bool(steps) and steps[-1] == path[-1] and all(step in ancestors for step in steps[:-1])
