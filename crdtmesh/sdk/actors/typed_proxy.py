"""Proxies that call an actor through its class: they find the actor, bind arguments and convert results."""

import functools
import inspect
from collections.abc import Callable
from typing import Any, Protocol

from crdtmesh.common.durations import Duration
from crdtmesh.sdk.actors.calls.called_action import action_of
from crdtmesh.sdk.actors.calls.proxy import ActorProxy, Invoker
from crdtmesh.sdk.actors.decorators import declarations_of, marks_of
from crdtmesh.sdk.actors.method_hints import hints_of
from crdtmesh.sdk.actors.method_signature import signature_of
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.names import nearest
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.sdk.values.checks import check_for


def proxy_of(client: Invoker, system: Any, name: str, parent: str, timeout: Duration | None) -> Any:
    """Returns a proxy for an actor. `system` is a system's name or the actor's class; see `Client.actor`.

    Raises:
        DefinitionError: as `declared_ref`.
    """
    if isinstance(system, type):
        return DeclaredProxy(client, system, declared_ref(system, name, parent), timeout)
    return ActorProxy(client, ActorRef(system, name, parent), timeout)


def declared_ref(actor_class: type, name: str, parent: str = "") -> ActorRef:
    """Resolves a name to the actor that a class declares, or else to an instance of the class's template.

    Raises:
        DefinitionError: the class declares no such actor, or several.
    """
    declared = declarations_of(actor_class)
    found = {ActorRef(each.system, name) for each in declared if not each.is_template and each.name == name}
    if parent or not found:
        templates = (each for each in declared if each.is_template and parent in {"", each.name})
        found = {ActorRef(each.system, name, each.name) for each in templates}
    if len(found) == 1:
        return found.pop()
    words = f"{actor_class.__name__} is declared as {len(found) or 'no'} actors called {name!r:.64}"
    if found:
        raise DefinitionError(f"{words}; name the system instead of the class, and the template as parent")
    raise DefinitionError(f"{words}; {nearest(name, {each.name for each in declared})}")


class Caller(Protocol):
    """The part of the asyncio client or the blocking client that an actor proxy needs."""

    @property
    def invoke(self) -> Callable[..., Any]:
        """Calls an action."""
        ...


class DeclaredProxy:
    """An actor whose methods are the actions of its class; see `Client.actor`."""

    __slots__ = ("_actor_class", "_client", "_ref", "_timeout")

    def __init__(self, client: Caller, actor_class: type, ref: ActorRef, timeout: Duration | None) -> None:
        self._client = client
        self._actor_class = actor_class
        self._ref = ref
        self._timeout = timeout

    def __getattr__(self, attribute: str) -> Callable[..., Any]:
        action = action_of(self._actor_class, attribute)
        returns = result_type_of(self._actor_class, attribute)

        def call(*values: Any, **named: Any) -> Any:
            system, name, parent = self._ref
            argument = action.argument(values, named)
            return self._client.invoke(
                system, name, action.name, argument, parent=parent, timeout=self._timeout, returns=returns
            )

        call.__name__ = attribute
        return call

    def __repr__(self) -> str:
        return f"<{self._actor_class.__name__} {self._ref}>"


@functools.lru_cache(maxsize=1_024)
def commands_of(actor_class: type) -> frozenset[str]:
    """Returns the names of the actions that are annotated with `-> None`."""
    commands = set()
    for attribute in dir(actor_class):
        method = inspect.getattr_static(actor_class, attribute, None)
        marks = marks_of(method)
        if marks is not None and callable(method) and signature_of(method).return_annotation in (None, "None"):
            commands.add(marks.name or attribute)
    return frozenset(commands)


@functools.lru_cache(maxsize=4_096)  # one entry per class and action
def result_type_of(actor_class: type, attribute: str) -> Any:
    """Returns the type to which results are converted, or `Any` if the annotation is None or unsupported."""
    annotation = hints_of(inspect.getattr_static(actor_class, attribute)).get("return", Any)
    if annotation in (None, type(None)):
        return Any
    try:
        check_for(annotation)
    except DefinitionError:
        return Any
    return annotation
