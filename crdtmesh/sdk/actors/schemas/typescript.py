"""TypeScript types of an actor system: each action's argument and answer as JSON, from its JSON Schemas."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from crdtmesh.sdk.actors.schemas.json_schema import Definitions, answer_of, argument_of, summary_of
from crdtmesh.sdk.actors.system import ActionSpec, ActorSpec, System

_PLAIN: Final = {"string": "string", "boolean": "boolean", "integer": "number", "number": "number", "null": "null"}
_NAME: Final = re.compile(r"[A-Za-z_$][\w$]*", re.ASCII)
# Words that cannot name a parameter or a type in a module. A parameter `this` would compile, but take no argument.
_RESERVED: Final = frozenset(
    """arguments await break case catch class const continue debugger default delete do else enum eval export extends
    false finally for function if implements import in instanceof interface let new null package private protected
    public return static super switch this throw true try typeof var void while with yield""".split()  # noqa: SIM905
)
_TYPE_WORDS: Final = frozenset(
    {"Uint8Array", "any", "bigint", "boolean", "never", "number", "object", "string", "symbol", "undefined", "unknown"}
)
_GENERICS: Final = ("Array", "AsyncIterable", "Promise", "Record")


def declarations(system: System) -> str:
    """Returns a TypeScript module with an interface for the system: its actors by name, with a method per action.

    A method takes the call's payload: the value itself if the action has one parameter, or an object if it has several.
    An instance of a template is named `TEMPLATE/NAME`. Actions with a timer or a cron schedule are left out.
    """
    text = _module(system, _RESERVED | _TYPE_WORDS)
    # A class may have the name of a built-in generic type, unless the module needs that type.
    needed = {name for name in _GENERICS if re.search(rf"\b{name}<", text)}
    return _module(system, _RESERVED | _TYPE_WORDS | needed)


def _module(system: System, taken: frozenset[str]) -> str:
    """Returns the module. A class whose name is `taken` gets a number."""
    words = "".join(word[:1].upper() + word[1:] for word in re.findall(r"[A-Za-z0-9]+", system.name))
    name = words if words[:1].isalpha() and words not in taken else f"System{words}"
    found = Definitions(place="")
    reserved = taken | {name}
    found.found.update({each: {} for each in reserved})
    actors = [line for spec in system.actors.values() for line in _actor(spec, found)]
    head = f"// The actors of the system {json.dumps(system.name)}, as `crdtmesh types` found them in Python.\n"
    interfaces = [_declaration(each, schema) for each, schema in found.found.items() if each not in reserved]
    return "\n\n".join([head + "\n".join([f"export interface {name} {{", *actors, "}"]), *interfaces]) + "\n"


def _declaration(name: str, schema: Mapping[str, Any]) -> str:
    if "properties" not in schema:  # an enum or a root model of Pydantic
        return f"export type {name} = {_type(schema)};"
    members = list(_members(schema))
    if schema.get("additionalProperties", False) is not False:  # an index signature must also fit the named members
        members.append("[key: string]: unknown")
    return "\n".join([f"export interface {name} {{", *(f"  {line};" for line in members), "}"])


def _actor(spec: ActorSpec, found: Definitions) -> Iterator[str]:
    key = f"[instance: `{_template(spec.name)}/${{string}}`]" if spec.is_template else _key(spec.name)
    yield from _comment(spec.actor_class, "  ")
    yield f"  {key}: {{"
    for action in spec.actions.values():
        if not action.is_timed:
            answer = _type(answer_of(action, found))
            yield from _comment(action.call, "    ")
            name = '"new"' if action.name == "new" else _key(action.name)  # without quotes, it declares a constructor
            yield (
                f"    {name}({_argument(action, found)}): "
                f"{'AsyncIterable' if action.is_stream else 'Promise'}<{answer}>;"
            )
    yield "  };"


def _argument(action: ActionSpec, found: Definitions) -> str:
    """Returns the TypeScript parameter of an action, or "" if it has none."""
    schema = argument_of(action, found)
    if schema is None:
        return ""
    if "title" in schema:
        name = schema["title"] if _NAME.fullmatch(schema["title"]) else "argument"
        return f"{name}{'_' * (name in _RESERVED)}{'?' * ('default' in schema)}: {_type(schema)}"
    return f"named{'?' * (not schema['required'])}: {{ {'; '.join(_members(schema))} }}"


def _members(schema: Mapping[str, Any]) -> Iterator[str]:
    for name, each in schema["properties"].items():
        yield f"{_key(name)}{'?' * (name not in schema.get('required', ()))}: {_type(each)}"


def _type(schema: Mapping[str, Any] | bool | None) -> str:  # noqa: PLR0911 - one case for each keyword
    """Converts a schema to a TypeScript type. A schema that accepts anything becomes `unknown`."""
    if schema is None:
        return "null"
    if isinstance(schema, bool):
        return "unknown" if schema else "never"
    if "const" in schema:
        return json.dumps(schema["const"])
    if "$ref" in schema:
        return str(schema["$ref"])
    if "enum" in schema:
        return " | ".join(map(json.dumps, schema["enum"])) or "unknown"
    if choices := schema.get("anyOf") or schema.get("oneOf"):
        return " | ".join(dict.fromkeys(map(_type, choices)))
    if "prefixItems" in schema:
        return f"[{', '.join(map(_type, schema['prefixItems']))}]"
    if "items" in schema:
        return f"Array<{_type(schema['items'])}>"
    if "additionalProperties" in schema:
        return f"Record<string, {_type(schema['additionalProperties'])}>"
    return "Uint8Array" if "contentEncoding" in schema else _PLAIN.get(str(schema.get("type")), "unknown")


def _key(name: str) -> str:
    return name if _NAME.fullmatch(name) else json.dumps(name)


def _template(text: str) -> str:
    """Escapes text for a template literal."""
    return re.sub(r"([`\\$])", r"\\\1", text)


def _comment(documented: object, indent: str) -> Iterator[str]:
    """Yields the first line of a docstring as a comment, with any `*/` escaped."""
    if first := summary_of(documented):
        yield f"{indent}/** {first.replace('*/', '* /')} */"
