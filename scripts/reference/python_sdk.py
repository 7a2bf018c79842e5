"""The SDK for Python, as its docstrings tell it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from reference.markdown import as_page, callables, classes, constructor, described, methods, properties, table

METHODS: Final = "crdtmesh/sdk/client/methods.py"
CLIENT: Final = "crdtmesh/sdk/client/client.py"
STATE: Final = "crdtmesh/sdk/state.py"
MAKERS: Final = "crdtmesh/sdk/handles/makers.py"
HANDLES: Final = "crdtmesh/sdk/handles/types.py"
ERRORS: Final = "crdtmesh/sdk/errors.py"
ACTORS: Final = "crdtmesh/sdk/actors"
KIT: Final = "crdtmesh/testing/actors.py"

RESULTS: Final = {
    "crdtmesh/sdk/client/watch.py": ("WatchEvent", "SetChange", "MapChange"),
    "crdtmesh/sdk/client/subscriptions.py": ("ChannelMessage",),
    "crdtmesh/sdk/client/tickets.py": ("TicketTerms",),
    STATE: ("StateEntry", "EntryUpdate"),
    "crdtmesh/sdk/entries/swaps.py": ("Swapped",),
    "crdtmesh/sdk/handles/base.py": ("HandleOptions",),
    "crdtmesh/sdk/client/cluster.py": ("NodeStatus", "MajorityStatus", "PeerStatus", "PeerLag", "Member", "ActorInfo"),
}
"""What the methods take and give."""

_HEAD: Final = """
[Actors](#actors) · [In a handler](#in-a-handler) · [The client](#the-client) · [State](#state) · [Handles](#handles) ·
[Tests of actors](#tests-of-actors) · [What comes back](#what-comes-back) · [Errors](#errors)

`crdtmesh.sdk.Client` is for asyncio: its methods are awaited, and what follows something is read by `async for`.
`crdtmesh.sdk.sync.Client` has the same ones for scripts and notebooks, without `async`.
"""

_HANDLES: Final = """A handle is one state with the operations of its type; each returns what the state reads as
afterwards. Every handle also has `get()` and `delete()`.
"""


def python_sdk() -> str:
    """All that programs use, with arguments and errors."""
    makers = {method.name: method for method in methods(MAKERS, "Handles")}
    client = [*methods(METHODS, "ClientMethods"), *methods(CLIENT, "Client"), makers.pop("lock")]
    (context,) = (doc for name, doc in classes(f"{ACTORS}/context.py") if name == "Context")
    marks = [each for each in callables(f"{ACTORS}/decorators.py") if each.name in {"action", "timer", "listens"}]
    embedded = [each for each in callables("crdtmesh/embedding/mesh.py") if each.name == "embedded"]
    return "\n".join(
        (
            _HEAD,
            "## Actors\n",
            *described("@system.", methods(f"{ACTORS}/system.py", "System")),
            *described("@", marks),
            "## In a handler\n",
            as_page(context),
            *(f"- `{name}`: {_in_line(doc)}" for name, _, doc in properties(f"{ACTORS}/context.py", "Context")),
            "",
            *described("ctx.", methods(f"{ACTORS}/context.py", "Context")),
            "## The client\n",
            *described("crdtmesh.sdk.", [constructor(CLIENT, "Client")]),
            *described("crdtmesh.", embedded),
            *described("client.", client),
            "## State\n",
            *described("client.state.", [*methods(STATE, "StateMethods"), *methods(STATE, "StateClient")]),
            f"## Handles\n\n{_HANDLES}",
            table(("made by", "is"), ((f"`client.{name}`", each.summary) for name, each in makers.items())),
            table(("handle of", "method", "does"), _handles()),
            "## Tests of actors\n",
            *described("crdtmesh.testing.", [constructor(KIT, "ActorTestKit")]),
            *described("kit.", (each for each in methods(KIT, "ActorTestKit") if each.name != "call")),
            "## What comes back\n",
            *_results(),
            "## Errors\n",
            table(("error", "means"), ((f"`{name}`", _first(doc)) for name, doc in classes(ERRORS))),
        )
    )


def _handles() -> Iterator[tuple[str, ...]]:
    for name, doc in classes(HANDLES):
        of = " ".join(doc.split())
        for method in methods(HANDLES, name):
            yield of, f"`{method.name}({method.arguments})`", method.summary
            of = ""


def _results() -> Iterator[str]:
    for path, names in RESULTS.items():
        docs = dict(classes(path))
        for name in names:
            yield f"### `{name}`\n\n{as_page(docs[name])}\n"


def _in_line(doc: str) -> str:
    return doc[0].lower() + " ".join(doc[1:].split())


def _first(doc: str) -> str:
    return " ".join(doc.partition("\n\n")[0].split())
