"""Reads an actor in every way that a client can, and compares that with what its handlers see."""

from collections.abc import Iterator

from crdtmesh.sdk import Client, Refused
from tests.applications.handlers import SYSTEM, address
from tests.applications.history import History, View
from tests.applications.program import PER_NODE, Actor, Application


async def view_of(client: Client, actor: Actor, node: str) -> View:
    """Returns what a node shows of an actor, without creating its instance."""
    name, parent = address(actor)
    try:
        handled = frozenset(await client.invoke(SYSTEM, name, "read", parent=parent, existing=actor.is_template))
    except Refused as refusal:
        if refusal.reason != "unknown_instance":
            raise
        handled = None
    got = await client.state.get(SYSTEM, name, parent=parent)
    entries = [entry async for entry in client.state.list(SYSTEM, name, parent=parent)]
    if actor.kind in ("local", "available", PER_NODE):  # losing siblings were acknowledged, so they stay listed
        entries = [entry for entry in entries if entry.type_name != "LWWMap"]
    instances = await client.instances(SYSTEM, parent=actor.name)
    return View(
        actor.name,
        node,
        handled,
        frozenset(() if got is None else got.value or ()),
        [frozenset(entry.value or ()) for entry in entries],
        [instance.name for instance in instances],
    )


def disagreements(application: Application, history: History) -> Iterator[str]:
    """concepts/guarantees.md and guides/instances.md: at rest, each node shows the one state that handlers see."""
    first_views: dict[str, View] = {}
    for view in history.views:
        actor = application.actor(view.actor)
        name, _ = address(actor)
        state = view.handled or frozenset()
        seen = "no instance" if view.handled is None else sorted(state)
        place = f"shows a handler of {actor.name} {seen} at {view.node}, but"
        first = first_views.setdefault(actor.name, view)
        if view.handled != first.handled:
            yield f"{place} not at {first.node}"
        if view.got != state:
            yield f"{place} state.get has {sorted(view.got)}"
        if (view.listed or [frozenset()]) != [state]:
            yield f"{place} state.list has {[sorted(writes) for writes in view.listed]}"
        instances = [name] if actor.is_template and view.handled is not None else []
        if actor.kind == PER_NODE:
            instances = [f"n{number + 1}" for number in range(application.nodes)]
        if view.instances != instances:
            yield f"{place} lists the instances {view.instances}"
