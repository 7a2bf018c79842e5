"""Refuses the options that a per-node actor cannot have. The node checks the same for the other SDKs."""

from collections.abc import Mapping

from crdtmesh.sdk.actors.specs import ActionSpec
from crdtmesh.sdk.errors import DefinitionError


def check_options(**is_given: bool) -> None:
    """Raises `DefinitionError` for the first option that is given."""
    for option in (name for name, given in is_given.items() if given):
        raise DefinitionError(f"{option}: a per-node actor cannot have this option; it has one instance on each node")


def check_write_level(write: str | None) -> None:
    """Raises `DefinitionError` if a single-writer state would need other nodes."""
    if write not in (None, "local"):
        raise DefinitionError(f'write: the single-writer state of a per-node actor has write="local", got {write!r}')


def check_actions(actor_class: type, actions: Mapping[str, ActionSpec]) -> None:
    """Raises `DefinitionError` for a projection, and for the options of jobs."""
    for name, spec in actions.items():
        where = f"{actor_class.__name__}.{name}"
        if spec.follows:
            raise DefinitionError(f"{where}: a per-node actor cannot use @follows, which needs a majority")
        if spec.limit is not None or spec.rate is not None:
            raise DefinitionError(f"{where}: limit= and rate= are for jobs, and a per-node actor runs none")
