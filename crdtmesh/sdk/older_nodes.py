"""Keeps this release's options from a node that would ignore them.

previous release: its nodes ignore `expires`, and know no per-node actors. This whole module goes with it.
"""

from __future__ import annotations

import weakref
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.common.call_metadata import EXPIRES_METADATA
from crdtmesh.common.levels import NODE_METADATA
from crdtmesh.sdk.errors import CallError, InvalidRequest, UnknownActor
from crdtmesh.version import PREVIOUS_RELEASE, __version__

CHANNELS: Final[weakref.WeakSet[Any]] = weakref.WeakSet()
"""The channels whose node is older than this SDK."""


def is_older(version: str) -> bool:
    """Whether a node has the previous release, or a later patch of it."""
    return version.startswith("1.")


def refusal(feature: str) -> str:
    """Returns the message that refuses a feature at an older node."""
    return f"{feature} needs version {__version__} on all nodes, and this node has {PREVIOUS_RELEASE}: upgrade them"


def with_remedy(message: str) -> str:
    """Replaces an older node's error about the type of a table's rows, which lists its types and names no remedy."""
    return refusal("a table") if message.startswith("no data type 'Row'") else message


def check_request(method: str, request: Any) -> None:
    """Raises `InvalidRequest` if a unary request has an expiry."""
    if EXPIRES_METADATA in _metadata(method, request) or (method == "Actors.Publish" and request.expires_ms):
        raise InvalidRequest(refusal("expires"), outcome="not_applied")


def explained(error: CallError, method: str, request: Any) -> CallError:
    """Adds the remedy if a call may have meant a per-node actor. For other actors, an older node obeys `node=`."""
    if isinstance(error, UnknownActor) and NODE_METADATA in _metadata(method, request):
        return UnknownActor(f"{error}; {refusal('a per-node actor')}", outcome=error.outcome)
    return error


def check_effects(effects: Any) -> None:
    """Raises `InvalidRequest` if a turn's `TurnEffects` have an expiry."""
    requested = [effect.request.metadata for effect in effects.workflow.effects]
    if effects.expires_ms or any(EXPIRES_METADATA in metadata for metadata in requested):
        raise InvalidRequest(refusal("expires"), outcome="not_applied")


def _metadata(method: str, request: Any) -> Mapping[str, str]:
    call = request.call if method == "Actors.Schedule" else request
    return call.metadata if method in ("Actors.Invoke", "Actors.Schedule") else {}
