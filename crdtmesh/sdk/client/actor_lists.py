"""The request for a node's list of actors, which must not wait for the host that sends it."""

from contextvars import ContextVar
from typing import Final

from crdtmesh.sdk.transport.messages import message_of
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import ListActorsRequest

IN_LIFESPAN: Final[ContextVar[bool]] = ContextVar("in_lifespan", default=False)
"""True while a lifespan starts, and in the tasks that it creates. Its host registers only afterwards."""


def list_request(system: str) -> ListActorsRequest:
    """Returns the request for the actors of a system, or of all systems if it is empty."""
    return message_of(ListActorsRequest, system=system, no_wait=IN_LIFESPAN.get())
