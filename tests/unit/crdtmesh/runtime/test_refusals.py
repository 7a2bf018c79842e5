"""A refusal's machine-readable reason travels between nodes inside its message, and is split off at the edge."""

from __future__ import annotations

import json

import pytest

from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.refusals import (
    HANDLER_MESSAGE_CHARS_MAX,
    INSUFFICIENT_RIGHTS,
    REFUSAL_CHARS_MAX,
    as_final,
    as_invalid_argument,
    for_caller,
    with_refusal,
)

SOLD_OUT = json.dumps({"reason": "sold_out", "values": {"left": 3}})


def failure(words: str) -> CallFailure:
    return CallFailure(7, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, words)


def test_message_and_refusal_survive_a_round_trip() -> None:
    assert ("only 3 left", SOLD_OUT) == for_caller(failure(with_refusal("only 3 left", SOLD_OUT)))[3:5]


def test_long_message_is_truncated_and_the_refusal_stays_whole() -> None:
    text = with_refusal("x" * 5_000, SOLD_OUT)
    assert HANDLER_MESSAGE_CHARS_MAX == len(text)
    assert SOLD_OUT == for_caller(failure(text)).refusal


def test_a_refusal_that_is_too_long_is_left_out() -> None:
    assert "no" == with_refusal("no", "x" * (REFUSAL_CHARS_MAX + 1))


@pytest.mark.parametrize(
    "words", ["no", "no\x1f", "a\x1fb", 'a\x1f{"reason": 1, "values": {}}', "a\x1f[]", "a\x1f[" * 9]
)
def test_handler_message_is_not_mistaken_for_a_refusal(words: str) -> None:
    assert failure(words) == for_caller(failure(words))


def test_insufficient_rights_are_reported_as_an_invalid_operation() -> None:
    assert ErrorCode.INVALID_OPERATION is for_caller(failure(with_refusal("no", INSUFFICIENT_RIGHTS))).code


@pytest.mark.parametrize("last", ["\x1c", "\x1d", "\x1e"])
def test_last_character_of_a_handlers_message_is_not_taken_for_a_marker(last: str) -> None:
    message = f"unknown barcode 0104{last}"
    assert message == for_caller(failure(with_refusal(message, ""))).message


def test_marker_of_an_invalid_argument_is_removed_with_the_marker_before_it() -> None:
    seen = for_caller(failure(as_invalid_argument(as_final("x" * 5_000))))
    assert seen.is_invalid_argument
    assert {"x"} == set(seen.message)


def test_handlers_own_message_does_not_blame_the_argument() -> None:
    message = as_invalid_argument("unexpected ")
    seen = for_caller(failure(with_refusal(message, "")))
    assert not seen.is_invalid_argument
    assert message == seen.message
