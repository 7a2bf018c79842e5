"""Warnings about init actions that may not do what their author expects."""

from crdtmesh.common.call_metadata import init_action_in
from crdtmesh.sdk.actors.system import ActorSpec, System
from crdtmesh.sdk.values.advice import warn_once


def warn_of_implicit_init(system: System) -> None:
    """Warns about each action that runs at activation under one of Spawn's other names for `init`."""
    for spec in system.actors.values():
        action = init_action_in(spec.actions)
        if action not in (None, "init"):
            warn_once(
                f"{spec.actor_class.__name__}: the action {action!r} runs by itself at each activation, also after an "
                "idle timeout; name it 'init' if you intend that, and otherwise give it another name"
            )


def warn_if_init_wrote(spec: ActorSpec, action: str) -> None:
    """Warns if `action`, which has changed a CRDT state, is the actor's init action."""
    if action == init_action_in(spec.actions):
        warn_once(
            f"{spec.actor_class.__name__}: {action!r} wrote to a CRDT state. Every node runs it at each activation, so "
            "it may repeat or overwrite other writes; read with a default instead, or seed the state by one call"
        )
