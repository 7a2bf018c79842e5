"""Finds the actor, the name and the payload for a call that is given as an action, such as `Cashier.charge`."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from crdtmesh.sdk.actors.calls.called_action import action_of
from crdtmesh.sdk.actors.decorators import ActionOwner, marks_of
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.transport.refs import ActorRef


class ActionCall(NamedTuple):
    """A call by names. `owner` says where the action is declared."""

    target: ActorRef
    action: str
    argument: Any
    owner: ActionOwner


def take_call(values: Sequence[Any], options: dict[str, Any], own: ActorRef | None = None) -> ActionCall:
    """Resolves an action and its arguments, and removes `system`, `name` and `parent` from `options`.

    Args:
        own: the calling actor. It is the target if it has the action and the options name no other actor.

    Raises:
        DefinitionError: no actor matches, or several do.
        TypeError: the first value is not an action, or the others do not match its parameters.
        ValueError: the name is empty or not a string.
    """
    method, *arguments = values
    # A missing id must not turn into a call of the actor itself.
    if "name" in options and not (options["name"] and isinstance(options["name"], str)):
        raise ValueError(f"name: expected the name of an actor as a string, got {options['name']!r:.64}")
    wanted = ActorRef(options.pop("system", ""), options.pop("name", ""), options.pop("parent", ""))
    target, owner = _target_of(method, wanted, own)
    action = action_of(owner.actor_class, owner.attribute)
    try:
        return ActionCall(target, action.name, action.argument(tuple(arguments), {}), owner)
    except TypeError as error:
        raise TypeError(f"{method.__qualname__}: {error}; pass the action's arguments by position") from None


def own_action_name(method: Any, own: ActorRef) -> str:
    """Returns the name of one of the running actor's actions.

    Raises:
        DefinitionError, TypeError: it is not an action of this actor.
    """
    for owner in _owners_of(method):
        if _declares(owner, own) or not own.name:  # the context of a unit test may name no actor
            return action_of(owner.actor_class, owner.attribute).name
    raise DefinitionError(f"answers: expected an action of {own}, got {method.__qualname__}")


def _owners_of(method: Any) -> Sequence[ActionOwner]:
    marks = marks_of(method)
    if marks is None:
        raise TypeError(f"expected a name or an action of a class, such as Cashier.charge, got {method!r:.64}")
    if not marks.owners:
        raise DefinitionError(f"{method.__qualname__}: its class is not declared with @system.actor")
    return marks.owners


def _declares(owner: ActionOwner, actor: ActorRef) -> bool:
    return owner.declaration.system == actor.system and owner.declaration.name == (actor.parent or actor.name)


def _of_one_class(method: Any, owners: list[ActionOwner]) -> list[ActionOwner]:
    """Returns the actors of the class that a call without a name means.

    Subclasses share the function of an inherited action, so `Mail.send` and `Sms.send` cannot be told apart.

    Raises:
        DefinitionError: several classes have the action, and it is not bound to an object of one of them.
    """
    if (actor := getattr(method, "__self__", None)) is not None:
        owners = [each for each in owners if each.actor_class is type(actor)]
    latest = {each.declaration: each.actor_class for each in owners}  # a notebook declares its classes repeatedly
    classes = set(latest.values())
    if len(classes) > 1:
        names = ", ".join(sorted(each.__name__ for each in classes))
        advice = f"choose an actor with name=, or pass self.{method.__name__} for the calling actor"
        raise DefinitionError(f"{method.__qualname__} is shared by the classes {names:.200}; {advice}")
    return owners


def _target_of(method: Any, wanted: ActorRef, own: ActorRef | None) -> tuple[ActorRef, ActionOwner]:
    owners = [each for each in _owners_of(method) if wanted.system in ("", each.declaration.system)]
    if not wanted.name and not wanted.parent:
        owners = _of_one_class(method, owners)
    if own is not None:
        owners = [each for each in owners if each.declaration.system == own.system] or owners
        itself = next((each for each in owners if _declares(each, own)), None)
        if itself is not None and not wanted.name and not wanted.parent:
            return own, itself
    named: dict[ActorRef, ActionOwner] = {}
    instances: dict[ActorRef, ActionOwner] = {}
    for owner in owners:
        system, name, is_template = owner.declaration
        if is_template and wanted.name and wanted.parent in ("", name):
            instances[ActorRef(system, wanted.name, name)] = owner
        elif not is_template and not wanted.parent and name == (wanted.name or name):
            named[ActorRef(system, name)] = owner
    found = named or instances
    if len(found) == 1:
        return found.popitem()
    if own is not None and not own.name and owners and not wanted.name and not wanted.parent:
        # The context of a unit test may name no actor. On a node, such a call would go to the running actor.
        system, name, is_template = owners[0].declaration
        return ActorRef(system, name, name if is_template else ""), owners[0]
    declared = sorted({f"{each.declaration.system}/{each.declaration.name}" for each in _owners_of(method)})
    problem = f"{method.__qualname__} is an action of {', '.join(declared):.200}, and {len(found) or 'no'} actors match"
    raise DefinitionError(f"{problem}; choose an actor or instance with name=, and if necessary parent= or system=")
