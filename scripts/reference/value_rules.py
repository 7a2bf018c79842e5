# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rare cases of values, which the guide leaves out."""

_TEXT = """
The [guide to values](../guides/values.md) has the usual cases.

## Python types

| Case | Rule |
|---|---|
| A union | The class whose fields match best is chosen, or else the first member that fits without conversion. So `date \\| str` always receives a `str`. |
| Classes with the same fields in a union | An argument or result is read as the first class, with a warning. A state or event that would change its class is refused. |
| A subclass that the annotation does not name | A Pydantic argument or result is read as its base, with a warning. A state stores it as its base if it adds no field and overrides no method, and otherwise refuses it. |
| A number as the key of a plain `dict` | It is stored as a string, so `state[7] = x` replaces the stored `"7"`, with a warning. |
| A `dict` where `of=` or `LWWMap[Product]` names a class | It is stored. If it does not fit, the SDK warns, and readers that name the class refuse the value. |
| A field with `init=False`, or with `exclude=True` in a Pydantic model | It is neither sent nor stored. Declaring such a state causes a warning. |
| An unset field of a Pydantic model | It stays unset, except in a state. |
| A `SecretStr` | It needs a serializer that reveals it. |
| A `Decimal` that is sent as a number | It may have at most 15 digits. |
| A field of a `TypedDict` result that does not fit | It is returned unconverted. |
| A result with an unknown field | It is refused if a field of the caller's dataclass is missing too, because that suggests a rename. |

## Go and TypeScript

Go's nil slices and maps arrive as empty in other languages, and as nil in Go. `undefined` in a TypeScript array becomes `null`.

TypeScript refuses to send a `bigint` beyond 2<sup>53</sup>, or to rewrite a state that has such an integer. It warns the first time that it rounds one.

## Recognizing an edited copy

A nested object keeps its unknown fields if it is the same object after the turn, has the same `id`, or has the same content. Otherwise the host has to guess, and warns once. A new object counts as a copy of an earlier one if their first string fields are equal, and one of these holds:

- At most one of the other strings, numbers and booleans has changed. Those that were empty, zero or false are not counted.
- It is in the same place, and two of those values have changed, or it has kept one of them.

So a replacement that looks like an edit gets the earlier object's unknown fields. Objects with different `id`s never do.

A new object also counts as a copy if it takes the place of an object whose unknown fields are all empty, zero or false.

A Go struct has no identity unless it is behind a pointer, so these rules also apply if it is changed in place. Outside a list, its first string may be the one changed value. A struct without a first string may change all its values if it stays in its place.

If an object with unknown fields has no copy, it counts as deleted. But if a new object has its place or resembles it, the turn is refused.

## TypeScript without a schema

A host puts a field back into a rebuilt object in each of these cases:

- Only another release has it in its initial state.
- The state's schema does not list it. References and unions are followed.
- The turn has not read it, and only another release's handlers use it as a property or contain its name. This is a guess, so the host warns once. It cannot see the names in helper functions.

Otherwise, leaving a field out looks exactly like deleting it, so it is deleted.

A missing field gets the schema's `default`. A new field of the initial state is added too, if the state's last writer has recorded its own fields. Hosts in other languages do not record them.

Queued work waits if it has a field that the action's entry in `schemas` does not list and no handler names. `additionalProperties` overrides this. Without an entry, the handler gets the whole argument.

## Fields of other releases

When a host registers, its node records the fields in the schema of each action's argument, for the whole cluster and permanently. A Pydantic model ignores an unknown field of queued work only if no release of that action has declared it.

## Upcasters of nested classes

A nested class's upcasters run after those of the enclosing class, except on instances that those return. They do not run within events or protobuf messages. To rename such a class, add `was=`.

If an `@applies` or `@follows` method takes the class, its upcaster runs in a state only for objects that do not fit. The values of a CRDT have no version, so the upcasters of their class do not run for them.
"""


def value_rules() -> str:
    """Returns the page's text."""
    return _TEXT
