"""The reference of the Python SDK. It follows `crdtmesh.sdk.__all__`, so a new public name appears by itself."""

from __future__ import annotations

import ast
import functools
import inspect
import re
import textwrap
from collections.abc import Iterable, Iterator
from typing import Any, Final

import crdtmesh
from crdtmesh import sdk, testing
from crdtmesh.sdk.state import StateClient
from crdtmesh.testing.actors import Asked
from reference.markdown import (
    Callable,
    Function,
    as_page,
    callable_of,
    code,
    described,
    is_property,
    table,
    without_entries,
)
from reference.python_omissions import COMMON_ARGUMENTS, COMMON_ENTRIES, COMMON_TO_HANDLES, internal_members, is_state

_HEAD: Final = """
Import all names from `crdtmesh.sdk`, unless a heading shows another module. The classes of `ctx.state`, such as
`ORSet`, are described in [Python state classes](python-states.md).

`crdtmesh.sdk.Client` is the asyncio client: await its methods, and read its streams with `async for`.
`crdtmesh.sdk.sync.Client` has the same methods as blocking calls. Signatures show the result after `await`. The type
argument `Mode` is `Awaited` or `Blocking`, depending on the client that created the object.
"""

_HANDLES: Final = """
A handle is a typed client for one entry, created by a client method such as `client.counter`. Each operation returns
the entry's new value, and takes an [idempotency key](../guides/errors.md#idempotent-retries) as `operation_id=`. Every
handle also has these two methods, which take no arguments:
"""

_OPERATION_ID: Final = "operation_id: str = ''"

_VALUE_ERRORS: Final = """
Import `PayloadError`, a `ValueError`, and its subclass `UnreadableAnswer` from `crdtmesh.wire.payloads`.
"""

_STATES: Final = """
These are the classes of `ctx.state` in an actor with [CRDT state](../guides/actors.md#crdt-state). Import them from
`crdtmesh.sdk`. [Data types](types.md) explains how each type merges.
"""

# The usual name of an instance, for the headings of its methods. Other classes use their own name.
_INSTANCES: Final = {
    "ActorTestKit": "kit",
    "SystemKit": "kit",
    "ChannelMessage": "message",
    "Client": "client",
    "Context": "ctx",
    "Host": "host",
    "Job": "job",
    "Lock": "lock",
    "Session": "session",
    "SimulatedCluster": "cluster",
    "StateClient": "client.state",
    "System": "@system",
}


def python_sdk() -> str:
    """Returns the page with all public names except the state classes."""
    public = {name: getattr(sdk, name) for name in sdk.__all__}
    functions = [each for each in public.values() if inspect.isfunction(each)]
    classes = [each for each in public.values() if inspect.isclass(each) and not is_state(each)]
    errors = [each for each in classes if issubclass(each, sdk.SdkError)]
    handles = [each for each in classes if each.__name__.endswith("Handle")]
    placed = {sdk.System, sdk.Host, sdk.Context, sdk.Client, sdk.Job, sdk.Lock, *errors, *handles}
    sections = {
        "Actors": (*_classes(sdk.System), *described("@", map(_function, functions)), *_classes(sdk.Host)),
        "In a handler": _classes(sdk.Context),
        "The client": (*described("crdtmesh.", [_function(crdtmesh.embedded)]), *_classes(sdk.Client)),
        "Jobs and locks": _classes(sdk.Job, sdk.Lock),
        "State": _methods(StateClient),
        "Handles": _handles(handles),
        "Testing": _classes(testing.ActorTestKit, testing.SystemKit, Asked, module="crdtmesh.testing."),
        "Testing under partitions": (
            *_classes(testing.Replicas, module="crdtmesh.testing."),
            *described("crdtmesh.testing.", [_function(testing.check_actor)]),
            *_classes(testing.Call, testing.Counterexample, module="crdtmesh.testing."),
        ),
        "Testing on a simulated cluster": (
            *described("@crdtmesh.testing.", [_function(testing.simulated)]),
            *_classes(testing.SimulatedCluster, testing.SimulationWarning, module="crdtmesh.testing."),
        ),
        "Results and options": _classes(*(each for each in classes if each not in placed)),
        "Errors": (_errors(errors), _VALUE_ERRORS.lstrip(), *_classes(sdk.CallError, sdk.Refused, sdk.RetryAfter)),
    }
    body = (part for title, parts in sections.items() for part in (f"## {title}\n", *parts))
    return "\n".join((_HEAD + COMMON_ARGUMENTS, *body))


def python_states() -> str:
    """Returns the page with the classes of `ctx.state`."""
    states = [each for name in sdk.__all__ if is_state(each := getattr(sdk, name))]
    parts = [_STATES]
    first_with: dict[str, str] = {}
    for each in states:
        members = _member_table(each, _functions(each))
        first = first_with.setdefault(members, each.__name__)
        if first != each.__name__:
            members = f"It has the members of [`{first}`](#{first.lower()}).\n"
        parts.append(_compact(each, members, level="##"))
    return "\n".join(parts)


def _handles(handles: list[type]) -> Iterator[str]:
    """Yields the methods that all handles have, and then a section for each handle."""
    yield _HANDLES.lstrip()
    yield _member_table(handles[0], (node for node in _functions(handles[0]) if node.name in COMMON_TO_HANDLES))
    for each in handles:
        own = (node for node in _functions(each) if node.name not in COMMON_TO_HANDLES)
        yield _compact(each, _member_table(each, own), level="###")


def _classes(*classes: type, module: str = "") -> Iterator[str]:
    """Yields a section for each class, followed by a section for each of its methods."""
    for each in classes:
        prefix = module if each.__name__ in _INSTANCES else ""
        attributes = (line for line in _attributes(each) if line.partition(":")[0] not in internal_members(each))
        text, undescribed = _with_types(as_page(_class_doc(each)), attributes)
        lines = [*_constructor(each), *undescribed]
        declaration = "```python\n" + "\n".join(lines) + "\n```\n\n" if lines else ""
        yield f"### `{prefix}{each.__name__}`\n\n{declaration}{text}\n"
        properties = [callable_of(node, _doc(each, node)) for node in _functions(each) if is_property(node)]
        if properties:
            yield "**Properties**\n\n" + "".join(
                f"- `{one.name}: {one.returns}`: {one.summary}\n" for one in properties
            )
        yield from _methods(each)


def _with_types(text: str, attributes: Iterable[str]) -> tuple[str, list[str]]:
    """Puts each `name: type` into the text's list of attributes. Also returns those that the list lacks."""
    declared = {line.partition(":")[0]: line for line in attributes}

    def typed(entry: re.Match[str]) -> str:
        return f"- {code(declared.pop(name, name) for name in entry['names'].split(', '))}:"

    before, heading, entries = text.partition("**Attributes**")
    entries = re.sub(r"^- `(?P<names>[\w, ]+)`:", typed, entries, flags=re.MULTILINE)
    return before + heading + entries, list(declared.values())


def _methods(owner: type) -> Iterator[str]:
    found = (callable_of(node, _doc(owner, node)) for node in _functions(owner) if not is_property(node))
    return described(f"{_INSTANCES.get(owner.__name__, owner.__name__)}.", found)


def _compact(owner: type, members: str, *, level: str) -> str:
    """Returns a section with the description of a class, followed by `members`."""
    return f"{level} `{owner.__name__}`\n\n{as_page(_class_doc(owner))}\n\n{members}"


def _member_table(owner: type, members: Iterable[ast.FunctionDef | ast.AsyncFunctionDef]) -> str:
    rows = []
    for node in members:
        member = _abridged(callable_of(node, _doc(owner, node)))
        shown = f"{member.name}: {member.returns}" if is_property(node) else member.signature(width=1_000)
        rows.append((f"`{shown}`".replace("|", "\\|"), member.summary.replace("|", "\\|")))
    return table(("member", "meaning"), rows) if rows else ""


def _abridged(member: Callable) -> Callable:
    """Leaves out a result of None, and the parameter that all operations of handles share."""
    parameters = [each for each in member.parameters if each != _OPERATION_ID]
    if parameters[-1:] == ["*"]:
        parameters.pop()
    return member._replace(parameters=tuple(parameters), returns="" if member.returns == "None" else member.returns)


def _class_doc(owner: type) -> str:
    """Returns the docstring of a class without the descriptions of its internals."""
    doc = without_entries(owner.__doc__ or "", internal_members(owner))
    if "__init__" in internal_members(owner):
        return re.sub(r"Args:\n(?: .*\n)+\n", "", doc)
    return doc


def _errors(errors: Iterable[type]) -> str:
    rows = (
        (
            f"`{each.__name__}`",
            f"`{each.__bases__[0].__name__}`",
            f"`{name}`" if (name := getattr(each, "code", "")) else "",
            _summary(_tree(each)),
        )
        for each in sorted(errors, key=lambda each: inspect.getsourcelines(each)[1])
    )
    return table(("exception", "base class", "`code`", "meaning"), rows)


def _constructor(owner: type) -> Iterator[str]:
    """Yields the constructor's signature, if the class documents its arguments and so is meant to be called."""
    if "Args:" in _class_doc(owner):
        for node in _members(owner):
            if isinstance(node, Function) and node.name == "__init__":
                yield callable_of(node, "")._replace(name=owner.__name__, returns="").signature()
                return


def _attributes(owner: type) -> Iterator[str]:
    """Yields `name: type` for each annotated field."""
    for node in _members(owner):
        if isinstance(node, ast.AnnAssign) and not (name := ast.unparse(node.target)).startswith("_"):
            yield f"{name}: {ast.unparse(node.annotation)}"
        elif isinstance(node, Function) and node.name == "__init__":
            yield from _assigned(node)


def _assigned(constructor: ast.FunctionDef | ast.AsyncFunctionDef) -> Iterator[str]:
    """Yields `name: type` for the public attributes that a constructor annotates or copies from its parameters."""
    parameters = {each.arg: each.annotation for each in (*constructor.args.args, *constructor.args.kwonlyargs)}
    for node in constructor.body:
        if isinstance(node, ast.AnnAssign):
            target, annotation = ast.unparse(node.target), node.annotation
        elif isinstance(node, ast.Assign) and (given := parameters.get(ast.unparse(node.value))):
            target, annotation = ast.unparse(node.targets[0]), given
        else:
            continue
        if target.startswith("self.") and not target.startswith("self._"):
            yield f"{target.removeprefix('self.')}: {ast.unparse(annotation)}"


def _functions(owner: type) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    """Yields the public methods and properties, including inherited ones, without overloads and setters."""
    seen = set(internal_members(owner))
    for node in _members(owner):
        if isinstance(node, Function) and not node.name.startswith("_") and node.name not in seen:
            decorators = [ast.unparse(by) for by in node.decorator_list]
            if "overload" not in decorators and _doc(owner, node):
                seen.add(node.name)
                yield node


def _members(owner: type) -> Iterator[ast.stmt]:
    # The kit inherits all methods of the client, which has its own section.
    for each in [owner] if owner is testing.SystemKit else owner.__mro__:
        if each.__module__.startswith("crdtmesh."):
            yield from _tree(each).body


def _function(function: Any) -> Callable:
    node = _tree(function)
    return callable_of(node, ast.get_docstring(node) or "")


def _doc(owner: type, node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    """Returns the docstring of a method, or that of the method which it overrides."""
    same = (each for each in (node, *_members(owner)) if isinstance(each, Function) and each.name == node.name)
    doc = next(filter(None, map(ast.get_docstring, same)), "")
    return without_entries(doc, COMMON_ENTRIES).replace("CallError: one of its subclasses; ", "CallError: ")


def _summary(node: Any) -> str:
    return " ".join((ast.get_docstring(node) or "").partition("\n\n")[0].split())


@functools.cache
def _tree(defined: Any) -> Any:
    return ast.parse(textwrap.dedent(inspect.getsource(defined))).body[0]
