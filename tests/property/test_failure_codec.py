"""The text of a failure between nodes and in job records: it keeps every field, and is that of version 0.6.0."""

import json

from hypothesis import given
from hypothesis import strategies as st

from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.refusals import INSUFFICIENT_RIGHTS, decoded, encoded, for_caller, within_limits
from tests.property import marks_of_0_6

SOLD_OUT = json.dumps({"reason": "sold_out", "values": {"left": 3}})
TOO_LONG = json.dumps({"reason": "sold_out", "values": {"left": "x" * 1_024}})
PLAIN_PARTS = ["no", " ", "é", "{", "x" * 997, "x" * 1_999, SOLD_OUT]
MARKS = list("\x1a\x1c\x1d\x1e\x1f")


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


def as_text(failure, text):
    return CallFailure(failure.id, failure.code, failure.outcome, text)


@given(ANY_FAILURE, st.sampled_from(["", "actor a ran, and the call that it routed to failed: "]))
def test_failure_survives_a_round_trip_whatever_its_message(failure, prefix):
    failure = failure._replace(message=prefix + failure.message)
    assert failure == decoded(failure.id, failure.code, failure.outcome, encoded(failure))


@given(reported(PLAIN_PARTS))
def test_text_is_that_of_0_6_if_the_message_has_no_mark(failure):
    assert marks_of_0_6.text_of(failure) == encoded(within_limits(failure))


@given(ANY_FAILURE)
def test_caller_at_a_node_of_0_6_sees_the_same_failure(failure):
    assert for_caller(failure) == marks_of_0_6.for_caller(as_text(failure, encoded(failure)))


@given(texts([*PLAIN_PARTS, *MARKS, INSUFFICIENT_RIGHTS]), st.sampled_from(ErrorCode))
def test_any_text_is_read_as_0_6_reads_it(text, code):
    expected = marks_of_0_6.for_caller(CallFailure(7, code, Outcome.UNKNOWN, text))
    assert expected == for_caller(decoded(7, code, Outcome.UNKNOWN, text))
