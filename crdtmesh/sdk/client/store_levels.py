"""Detects a node that has ignored the consistency level of durable work."""

from crdtmesh.common.levels import parse_level
from crdtmesh.sdk.errors import error_for


def require_stored(write: str | None, confirmed: str) -> None:
    """Raises a `CallError` unless the node has confirmed the level. A node of version 0.2.0 confirms none."""
    if write is not None and confirmed != write and not parse_level(write).is_local:
        message = f"write={write!r} needs a node of version 0.3.0; this node has accepted the work at level 'local'"
        raise error_for("invalid_request", message, "unknown")
