"""Refuses or warns if a host's node would ignore one of its declarations."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import Any

from crdtmesh.observability import logs
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import RegistrationRefused
from crdtmesh.sdk.transport.versions import is_node_older, status_of

log = logging.getLogger("crdtmesh.sdk.host")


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
    has_init_effects = any(actor.has_init_effects for actor in system.actors.values())
    if has_init_effects and not (await status_of(channel)).knows_init_effects:
        raise RegistrationRefused(f"the actors of {system.name!r}: init_effects=True needs a node of version 1.0.0")


def warn_of_serial_actors(system: System) -> None:
    """Logs the concurrent actors of a host whose node is too old for them."""
    for actor in system.actors.values():
        if actor.concurrency:
            why = "it takes one call at a time, because concurrent= needs a node of version 0.6.0"
            logs.event(log, logging.WARNING, "host.not_concurrent", actor=actor.name, why=why)


def _newer_options(system: System) -> Iterator[str]:
    for actor in system.actors.values():
        actions = actor.actions.values()
        if actor.was or any(action.was for action in actions):
            yield "was="
        if any(action.prefetch for action in actions):
            yield "prefetch="
        if any(action.retry is not None and action.retry.repeat_calls for action in actions):
            yield "repeat_calls=True"
