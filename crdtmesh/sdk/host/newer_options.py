"""Keeps a host from registering at a node that would ignore one of its declarations."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import RegistrationRefused
from crdtmesh.sdk.transport.versions import is_node_older, status_of


async def require_support(channel: Any, system: System) -> None:
    """Raises `RegistrationRefused` if the node is too old for an option of the system.

    This comes before the registration, because the node would send queued work at once, and charge it an attempt.
    """
    option = next(_newer_options(system), None)
    if option is not None and await is_node_older(channel):
        raise RegistrationRefused(f"the actors of {system.name!r}: {option} needs version 0.3.0 on all nodes")
    has_rate = any(action.rate for actor in system.actors.values() for action in actor.actions.values())
    if has_rate and not (await status_of(channel)).knows_rates:
        raise RegistrationRefused(f"the actors of {system.name!r}: rate= needs a node of version 0.5.0")


def _newer_options(system: System) -> Iterator[str]:
    for actor in system.actors.values():
        actions = actor.actions.values()
        if actor.was or any(action.was for action in actions):
            yield "was="
        if any(action.prefetch for action in actions):
            yield "prefetch="
        if any(action.retry is not None and action.retry.repeat_calls for action in actions):
            yield "repeat_calls=True"
