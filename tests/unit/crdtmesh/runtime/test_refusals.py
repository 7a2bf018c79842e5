"""The limits of a failure that enters the runtime, and how callers see it. `test_failure_codec` tests its text."""

from __future__ import annotations

import json

import pytest

from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.refusals import (
    HANDLER_MESSAGE_CHARS_MAX,
    INSUFFICIENT_RIGHTS,
    REFUSAL_CHARS_MAX,
    encoded,
    for_caller,
    refusal_value,
    refused,
    within_limits,
)
from tests.unit.crdtmesh.runtime.mesh import raised

SOLD_OUT = json.dumps({"reason": "sold_out", "values": {"left": 3}})
TOO_LONG = json.dumps({"reason": "x" * REFUSAL_CHARS_MAX, "values": {}})


def test_long_message_is_truncated_and_the_refusal_stays_whole() -> None:
    failure = within_limits(raised("x" * 5_000, refusal=SOLD_OUT))
    assert HANDLER_MESSAGE_CHARS_MAX == len(encoded(failure))
    assert SOLD_OUT == failure.refusal


@pytest.mark.parametrize("refusal", [TOO_LONG, "[]", '{"reason": 1, "values": {}}', '{"reason": "a"}', "[" * 1_000])
def test_refusal_that_is_too_long_or_malformed_is_left_out(refusal: str) -> None:
    assert raised("no") == within_limits(raised("no", refusal=refusal))


def test_value_is_read_only_from_a_refusal_with_the_expected_reason() -> None:
    failure = refused(raised("no"), "sold_out", left=3)
    assert 3 == refusal_value(failure, "sold_out", "left")
    assert refusal_value(failure, "closed", "left") is None
    assert refusal_value(raised("no"), "sold_out", "left") is None


def test_insufficient_rights_are_reported_as_an_invalid_operation() -> None:
    assert ErrorCode.INVALID_OPERATION is for_caller(raised("no", refusal=INSUFFICIENT_RIGHTS)).code


def test_unreadable_work_is_reported_as_a_handler_error() -> None:
    assert raised("no") == for_caller(raised("no", code=ErrorCode.UNKNOWN_ACTION, is_unreadable=True))
