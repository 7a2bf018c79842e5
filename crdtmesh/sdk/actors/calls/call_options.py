"""Encodes a call's options as metadata, and decodes its result."""

import functools
import json
from collections.abc import Mapping
from typing import Any, TypeForm, cast

from crdtmesh.common.call_metadata import EXISTING_METADATA, EXPIRES_METADATA, STATE_VALUE, STORE_METADATA
from crdtmesh.common.durations import Duration, expires_ms
from crdtmesh.common.levels import NODE_METADATA, OPERATION_METADATA, WRITE_LEVEL_METADATA, LevelInvalid, parse_level
from crdtmesh.common.nested_calls import RESULT_BYTES_MAX
from crdtmesh.common.repeats import MISSING_RESULT
from crdtmesh.sdk.errors import CallError, error_for
from crdtmesh.sdk.values.checks import Check, Mismatch, Purpose, check_for
from crdtmesh.sdk.values.type_variables import AnswerT
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import apply_notes
lazy from crdtmesh.sdk.actors.calls.results import with_lists
lazy from crdtmesh.sdk.transport.calls import error_code, outcome_of
lazy from crdtmesh.wire.gen.crdtmesh.v1.values_pb2 import Value
lazy from crdtmesh.wire.values import plain_from_value


def with_terms(
    metadata: Mapping[str, str] | None, write: str | None, operation_id: str, node: str = "", *, existing: bool = False
) -> Mapping[str, str] | None:
    """Returns the metadata with the call's write level, operation id, target node and `existing` added.

    Raises:
        ValueError: `write` is not a consistency level.
    """
    terms: dict[str, str] = {NODE_METADATA: node} if node else {}
    if operation_id:
        terms[OPERATION_METADATA] = operation_id
    if existing:
        terms[EXISTING_METADATA] = "true"
    if write is not None:
        terms[WRITE_LEVEL_METADATA] = checked_level(write)
    return {**(metadata or {}), **terms} if terms else metadata


def job_error(text: str) -> CallError:
    """Decodes the failure that a node passes to a job's reply action."""
    failure = json.loads(text)
    return error_for(
        error_code(failure["code"]), failure["message"], outcome_of(failure["outcome"]), failure["refusal"]
    )


def with_store_level(metadata: Mapping[str, str] | None, write: str | None) -> Mapping[str, str] | None:
    """Returns the metadata with the level added at which a durable call or job is stored."""
    return metadata if write is None else {**(metadata or {}), STORE_METADATA: checked_level(write)}


def with_expiry(metadata: Mapping[str, str] | None, expires: Duration | None) -> Mapping[str, str] | None:
    """Returns the metadata with `expires` added, or raises `ValueError` if that is out of range."""
    return metadata if expires is None else {**(metadata or {}), EXPIRES_METADATA: str(expires_ms(expires))}


def checked_level(write: str) -> str:
    """Returns `write`, or raises `ValueError` if it is not a consistency level."""
    try:
        parse_level(write)
    except LevelInvalid as error:
        raise ValueError(str(error)) from None
    return write


def _result_check(kind: Any) -> Check:
    return _class_check(kind) if isinstance(kind, type) else check_for(kind, Purpose.RESULT)


@functools.lru_cache(1_024)  # unions are not cached: `A | B` equals `B | A`, but their checks may differ
def _class_check(kind: Any) -> Check:
    return check_for(kind, Purpose.RESULT)


def answer_as(
    type_url: str, payload: bytes, kind: TypeForm[AnswerT], action: str, *, may_repeat: bool = False
) -> AnswerT:
    """Decodes the result of a call, and converts it to `kind` unless that is `Any`. The kind None discards it.

    `may_repeat` is for calls with an operation id (idempotency key), whose empty reply is None regardless of `kind`.
    """
    if kind is None or kind is type(None):
        return cast("AnswerT", None)
    if type_url == MISSING_RESULT:
        # It is no `CallError`, after which a program would retry until its id has expired, and then write twice.
        raise payloads.UnreadableAnswer(
            f"{action}: an earlier attempt was applied, but its result was not stored "
            f"(the limit is {RESULT_BYTES_MAX} bytes); read it with another call"
        )
    if may_repeat and payloads.is_nothing(type_url):
        return cast("AnswerT", None)
    try:
        value = _state_in(payload) if type_url == STATE_VALUE else payloads.decode(type_url, payload)
        answer: AnswerT = value if kind is Any else _result_check(kind)(value)
    except (Mismatch, payloads.PayloadError) as problem:
        raise payloads.UnreadableAnswer(f"{action}: the answer: {problem}") from None
    if kind is not Any and (problems := apply_notes(payloads.notes_in(type_url, payload), answer, allows_base=True)):
        raise payloads.UnreadableAnswer(f"{action}: the answer: {problems[0]}")
    return answer


def _state_in(payload: bytes) -> Any:
    """Returns the value of a CRDT, which the built-in action `get` has sent."""
    return with_lists(plain_from_value(Value.FromString(payload))[1])
