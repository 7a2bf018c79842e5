"""Checks the option `concurrent` of an actor's declaration."""

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.wire.tags import CONCURRENT_DEFAULT, LIMIT_MAX

NEEDS_NO_STATE = "concurrent= is for stateless actors, because the turns of a state run one at a time"


def concurrency_of(concurrent: bool | int, *, has_state: bool) -> int:
    """Returns how many calls one host may run at once; 0 if the actor is not concurrent.

    Raises:
        DefinitionError: the value is out of range, or the actor has a state.
    """
    if concurrent is False:
        return 0
    if not isinstance(concurrent, int) or not 1 <= concurrent <= LIMIT_MAX:
        raise DefinitionError(f"concurrent: expected True, False or 1 to {LIMIT_MAX} calls, got {concurrent!r:.64}")
    if has_state:
        raise DefinitionError(f"{NEEDS_NO_STATE}; use a template, whose instances run in parallel")
    return CONCURRENT_DEFAULT if concurrent is True else concurrent
