"""Removes the names of closed systems from responses that cover all systems."""

from collections.abc import Container

from crdtmesh.edge.access import closed_systems
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2


def hidden_systems() -> Container[str]:
    """Returns the systems that the current caller's listings leave out."""
    return closed_systems() or ()


def shown_caller(caller: str, hidden: Container[str]) -> str:
    """Returns who has made a call, or "" for an actor of a hidden system."""
    return "" if caller.partition("/")[0] in hidden else caller


def hide_in_status(status: cluster_pb2.StatusResponse) -> None:
    """Removes the rows of the current caller's closed systems, and all free text, which may quote any name."""
    closed = closed_systems()
    if closed is None:
        return
    tables = (status.systems, status.work, status.consumer_lags, status.projection_lags, status.remotes, status.pauses)
    for rows in tables:
        for number in reversed(range(len(rows))):
            if rows[number].system in closed:
                del rows[number]
    del status.hints[:]
    if count := len(status.warnings):  # one stays, so that the node does not look healthy
        status.warnings[:] = [f"this node has warnings ({count}), which a policy hides from you; ask an operator"]
