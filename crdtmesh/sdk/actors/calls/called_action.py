"""An action as its callers see it: its name, and how their arguments become one payload."""

import functools
import inspect
from typing import Any, NamedTuple

from crdtmesh.sdk.actors.decorators import marks_of
from crdtmesh.sdk.actors.method_signature import signature_of
from crdtmesh.sdk.names import nearest
from crdtmesh.wire import payloads


class CalledAction(NamedTuple):
    """An action's name, and its signature without `self` and the context."""

    name: str
    signature: inspect.Signature

    def argument(self, values: tuple[Any, ...], named: dict[str, Any]) -> Any:
        """Returns a call's payload: the value of the sole parameter, or else an object of the given arguments.

        Raises:
            TypeError: the arguments do not match the signature.
        """
        given = self.signature.bind(*values, **named).arguments
        if len(self.signature.parameters) != 1 or not given:
            return given or None
        (value,) = given.values()
        return payloads.NULL if value is None else value


@functools.lru_cache(maxsize=4_096)  # one entry per class and action
def action_of(actor_class: type, attribute: str) -> CalledAction:
    """Returns an action as callers see it, or raises `AttributeError`."""
    method = inspect.getattr_static(actor_class, attribute, None)
    marks = marks_of(method)
    if marks is None or not callable(method):
        known = [each for each in dir(actor_class) if marks_of(inspect.getattr_static(actor_class, each))]
        raise AttributeError(f"{actor_class.__name__} has no action {attribute!r:.64}; {nearest(attribute, known)}")
    signature = signature_of(method)
    parameters = list(signature.parameters.values())[2:]
    return CalledAction(marks.name or attribute, signature.replace(parameters=parameters))
