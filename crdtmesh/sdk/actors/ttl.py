"""Checks the option `ttl` of an actor's declaration."""

from crdtmesh.common.durations import Duration, duration_text
from crdtmesh.sdk.actors.retry import declared_ms
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.live.counters import BoundedCounter


def ttl_text(ttl: Duration, *, state: object, is_template: bool, has_history: bool) -> str:
    """Returns the value of `TTL_TAG`. `state` is the class or opaque type of the actor's state, or None.

    Raises:
        DefinitionError: the duration is malformed, or the actor cannot expire.
    """
    try:
        ttl_ms = declared_ms("ttl", ttl)
    except ValueError as error:
        raise DefinitionError(str(error)) from None
    if ttl_ms == 0:
        raise DefinitionError(f"ttl: expected 1 ms or more, got {ttl!r:.64}; leave it out to keep the instances")
    if not is_template:
        raise DefinitionError("ttl: only the instances of a template expire; add unnamed=True")
    if state is None:
        raise DefinitionError("ttl: it counts from the last change of the state, and this actor has no state")
    if has_history:
        raise DefinitionError("ttl: an actor with a history cannot expire, because its events would be lost")
    if isinstance(state, type) and issubclass(state, BoundedCounter):
        raise DefinitionError("ttl: a BoundedCounter can't be removed, so it can't expire")
    return duration_text(ttl_ms)
