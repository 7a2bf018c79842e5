"""Checks for Pydantic models, and for Pydantic's constraints in `Annotated`, such as `PositiveInt`.

Pydantic is imported only for an annotation that comes from it, so the SDK works without Pydantic.
"""

import functools
import importlib.util
import inspect
import json
from collections.abc import Callable, Sequence
from typing import Annotated, Any, Final, cast

lazy import pydantic
lazy import pydantic_core
lazy from pydantic_core import ArgsKwargs

from crdtmesh.sdk.names import nearest
from crdtmesh.sdk.values.mismatch import Check, Invalid, Mismatch, mismatch
from crdtmesh.sdk.values.object_bytes import bytes_in, check_decoded
from crdtmesh.sdk.values.objects import path_text, records_in
from crdtmesh.sdk.values.other_fields import is_dropping, record_dropped, split_ignored
from crdtmesh.sdk.values.type_hints import known_keys, pydantic_fields
from crdtmesh.wire import payloads

_ERRORS_SHOWN: Final = 3
_ERRORS_LISTED_MAX: Final = 50_000  # Pydantic lists all errors or none, and each takes about 500 bytes

# From this size, validation stops at a collection's first invalid item. Pydantic would otherwise collect millions of
# errors for a few megabytes of input.
_FAIL_FAST_BYTES: Final = 16 * 1024
_COLLECTIONS: Final = ("list", "tuple", "set", "frozenset", "dict")

# Parts of the names of Pydantic's error types for a value that has the right form and breaks a rule.
_RULE_ERRORS: Final = ("value_error", "assertion_error", "_than", "multiple_of", "too_short", "too_long", "pattern")


def model_check(kind: Any, *, refuses_unknown: bool, ignores_unknown: bool) -> Check:
    """Returns the check for a model.

    Args:
        kind: the model's class.
        refuses_unknown: undeclared fields are refused, unless the model that has them sets `extra` itself.
        ignores_unknown: undeclared fields are ignored, even by a model with `extra="forbid"`.
    """
    supported = inspect.signature(kind.model_validate_json).parameters
    options: dict[str, Any] = {"by_name": True} if "by_name" in supported else {}

    def check(value: Any) -> Any:
        if isinstance(value, kind):
            return value
        try:
            # Validate from JSON text, because only then does a strict Pydantic model accept a date that is given as a
            # string.
            text = payloads.unwrap(payloads.encode_object(value)[1])
        except payloads.PayloadError:
            raise mismatch(f"JSON for {kind.__name__}", value) from None
        binary = set(bytes_in(value)) if payloads.carries_bytes() and b"\\u0000" in text else None
        if binary:
            text = json.dumps(value, default=payloads.base64_text).encode()
        validate = kind.model_validate_json
        accepts_unknown = ignores_unknown or (refuses_unknown and is_dropping())  # `_refuse_unknown` decides then
        if len(text) >= _FAIL_FAST_BYTES or (accepts_unknown and _forbids_extra(kind)):
            validate = _adapted_validator(kind, accepts_unknown).validate_json
        try:
            model = validate(text, **options)
        except ValueError as error:
            raise _mismatch_of(error, kind.__name__) from None
        if binary:
            check_decoded(model, binary)
        if refuses_unknown:
            _refuse_unknown(model, value)
        return model

    return check


def constrained(check: Check, kind: Any, metadata: Sequence[Any]) -> Check:
    """Returns a check that also applies the constraints and validators in the metadata of `Annotated[kind, ...]`."""
    rules = [each for each in metadata if type(each).__module__.partition(".")[0] in ("pydantic", "annotated_types")]
    if not rules or importlib.util.find_spec("pydantic") is None:
        return check

    annotated: Any = Annotated
    # These validators expect the value as it was sent, such as the text of a date.
    raw_validators = (pydantic.BeforeValidator, pydantic.WrapValidator, pydantic.PlainValidator)
    takes_raw = any(isinstance(rule, raw_validators) for rule in rules)
    try:
        adapter = pydantic.TypeAdapter(annotated[kind, *rules])
    except pydantic.PydanticUserError:  # Pydantic does not support the type, which `check` has verified already
        if takes_raw or any(getattr(rule, "discriminator", None) for rule in rules):  # these rules need the type
            return check
        adapter = pydantic.TypeAdapter(annotated[Any, *rules])

    def constrained_check(value: Any) -> Any:
        converted = check(value)
        try:
            return adapter.validate_python(value if takes_raw else converted)
        except pydantic.ValidationError as error:
            raise _mismatch_of(error) from None

    return constrained_check


def constructor_by_name(kind: Any) -> Callable[..., Any]:
    """Returns a constructor that takes a dataclass's fields by name. Pydantic's would ignore those with an alias."""
    if all(field.validation_alias is None for field in pydantic_fields(kind).values()):
        return cast("Callable[..., Any]", kind)

    def by_name(**values: Any) -> Any:
        made = object.__new__(kind)
        kind.__pydantic_validator__.validate_python(
            ArgsKwargs((), values), self_instance=made, by_name=True, by_alias=False
        )
        return made

    return by_name


def _refuse_unknown(model: Any, sent: Any) -> None:
    written = json.loads(model.model_dump_json(by_alias=True, round_trip=True, warnings=False))
    if written == sent:
        return
    for record in records_in(type(model), model, written, sent).descendants():
        if record.unknown and getattr(record.kind, "model_config", {}).get("extra") != "ignore":
            refused, dropped = split_ignored(record.unknown, ())
            record_dropped(record.value, dropped, record.source, record.full_path)
            if not refused:
                continue
            name = next(iter(refused))
            place = path_text((type(model).__name__, *record.full_path))
            raise Mismatch(f"{place} has no field {name!r:.64}; {nearest(name, known_keys(record.kind))}")


def _schema_of(kind: Any) -> Any:
    kind.model_rebuild(raise_errors=False)  # does nothing unless the model was deferred, or had forward references
    return kind.__pydantic_core_schema__


@functools.lru_cache(1_024)
def _forbids_extra(kind: Any) -> bool:
    return "'forbid'" in repr(_schema_of(kind))


@functools.lru_cache(1_024)
def _adapted_validator(kind: Any, ignores_unknown: bool) -> Any:
    """Returns a model's validator that stops at a collection's first error, and optionally never forbids a field."""

    def adapted(schema: Any) -> Any:
        if type(schema) in (list, tuple):
            return type(schema)(map(adapted, schema))
        if type(schema) is not dict:
            return schema
        result = {key: adapted(item) for key, item in schema.items()}
        if schema.get("type") == "default" and "default" in schema:
            result["default"] = schema["default"]  # a user's value, not a schema
        if schema.get("type") in _COLLECTIONS:
            result["fail_fast"] = True
        for key in ("extra_behavior", "extra_fields_behavior"):
            if ignores_unknown and schema.get(key) == "forbid":
                result[key] = "ignore"
        return result

    build: Any = pydantic_core.SchemaValidator
    schema = adapted(_schema_of(kind))
    try:
        return build(schema, _use_prebuilt=False)  # by default, the classes' own validators would be used
    except TypeError:  # an earlier version of Pydantic
        return build(schema)


def _mismatch_of(error: Any, *place: str) -> Mismatch:
    """Returns the first errors of a `pydantic.ValidationError` on one line, without the input."""
    if not hasattr(error, "errors"):
        return Invalid(": ".join((*place, f"{error!s:.200}")))
    count = error.error_count()
    if count > _ERRORS_LISTED_MAX:
        return Mismatch(": ".join((*place, f"{count} fields or items are invalid")))
    errors = error.errors(include_url=False, include_context=False)
    shown = []
    for each in errors[:_ERRORS_SHOWN]:
        path = ".".join(f"{step!s:.64}" for step in (*place, *each["loc"]))
        shown.append(f"{path}: {each['msg']:.200}".removeprefix(": "))
    if count > len(shown):
        shown.append(f"and {count - len(shown)} more")
    breaks_rules = all(any(part in each["type"] for part in _RULE_ERRORS) for each in errors)
    return (Invalid if breaks_rules else Mismatch)("; ".join(shown))
