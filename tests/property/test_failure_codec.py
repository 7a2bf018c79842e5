"""The text of a failure between nodes and in job records: it keeps every field, and its format is fixed."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.refusals import INSUFFICIENT_RIGHTS, decoded, encoded, for_caller, within_limits

SOLD_OUT = json.dumps({"reason": "sold_out", "values": {"left": 3}})
TOO_LONG = json.dumps({"reason": "sold_out", "values": {"left": "x" * 1_024}})
PLAIN_PARTS = ["no", " ", "é", "{", "x" * 997, "x" * 1_999, SOLD_OUT]
MARKS = list("\x18\x19\x1a\x1c\x1d\x1e\x1f")


def texts(parts):
    return st.lists(st.sampled_from(parts), max_size=5).map("".join)


def reported(parts, refusals=("", SOLD_OUT, INSUFFICIENT_RIGHTS, TOO_LONG)):
    """Failures as a host may report them."""
    return st.builds(
        CallFailure,
        id=st.just(7),
        code=st.sampled_from([ErrorCode.HANDLER_ERROR, ErrorCode.UNKNOWN_ACTION, ErrorCode.TIMEOUT]),
        outcome=st.sampled_from(Outcome),
        message=texts(parts),
        refusal=st.sampled_from(refusals),
        is_invalid_argument=st.booleans(),
        is_final=st.booleans(),
        is_unreadable=st.booleans(),
        status=st.just(b""),  # a raised status travels as a result, and not in the text
        grpc_status=st.just(""),  # `peer_codec` sends it beside the text
        unknown_field=st.just(""),  # it stays at the host's node
    )


ANY_FAILURE = reported(PLAIN_PARTS + MARKS, ("", SOLD_OUT, TOO_LONG, "[]", "\x1e")).map(within_limits)


@given(ANY_FAILURE, st.sampled_from(["", "actor a ran, and the call that it routed to failed: "]))
def test_failure_survives_a_round_trip_whatever_its_message(failure, prefix):
    failure = failure._replace(message=prefix + failure.message)
    assert failure == decoded(failure.id, failure.code, failure.outcome, encoded(failure))


@pytest.mark.parametrize(
    ("text", "message", "fields"),
    [
        ("no", "no", {}),
        ("no\x1e", "no", {"is_final": True}),
        ("no\x1d", "no", {"is_unreadable": True}),
        ("no\x1a", "no", {"is_invalid_argument": True}),
        ("no\x1e\x1a", "no", {"is_final": True, "is_invalid_argument": True}),
        (f"no\x1f{SOLD_OUT}", "no", {"refusal": SOLD_OUT}),
        (f"a\x1fb\x1f{SOLD_OUT}\x1a", "a\x1fb", {"refusal": SOLD_OUT, "is_invalid_argument": True}),
        ("no\x1f[]", "no\x1f[]", {}),
        ("no\x1e\x1c", "no\x1e", {}),
        ("no\x1c\x1c", "no\x1c", {}),
    ],
)
def test_text_in_a_job_record_keeps_its_meaning(text, message, fields):
    failure = CallFailure(7, ErrorCode.HANDLER_ERROR, Outcome.UNKNOWN, message, **fields)
    assert failure == decoded(7, failure.code, failure.outcome, text)
    assert text == encoded(failure)


def test_long_message_is_cut_so_that_its_mark_fits():
    failure = CallFailure(7, ErrorCode.HANDLER_ERROR, Outcome.UNKNOWN, "x" * 3_000, is_final=True)
    assert "x" * 1_999 + "\x1e" == encoded(within_limits(failure))


def test_caller_sees_a_lack_of_rights_as_an_invalid_operation():
    stored = decoded(7, ErrorCode.HANDLER_ERROR, Outcome.UNKNOWN, f"no\x1f{INSUFFICIENT_RIGHTS}")
    assert ErrorCode.INVALID_OPERATION is for_caller(stored).code
