"""The ids of nested calls are the same in every process and release that may run an attempt."""

import asyncio
import hashlib

import pytest
from pydantic import BaseModel

from crdtmesh.common.call_metadata import ATTEMPT_METADATA, RAISED_METADATA, SCOPE_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, NestedCall
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.host.call_ids import CallIds
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import payloads

JOB = {SCOPE_METADATA: "1"}


class Seats(BaseModel):
    numbers: set[int]


def ids_of(metadata, *arguments, repeats_calls=False):
    context = Context(None, ref=ActorRef("s", "work"), action="run")
    context.metadata = {OPERATION_METADATA: "job-7", **metadata}
    ids = CallIds(context, repeats_calls=repeats_calls, aliases={})
    return [
        ids.next(ActorRef("s", "stock"), "take", each, payloads.encode(each), "").operation_id for each in arguments
    ]


def test_turn_without_a_scope_keeps_the_ids_of_version_0_2():
    identity = b"job-7,s,work,,s,stock,,take,1".replace(b",", b"\x1f")
    assert [hashlib.sha256(identity).hexdigest()[:32]] == ids_of({}, "milk")


def test_ids_of_a_job_follow_the_arguments_and_count_identical_calls():
    milk, tea, more_milk = ids_of(JOB, "milk", "tea", "milk")
    assert milk != more_milk
    assert [tea, milk] == ids_of(JOB, "tea", "milk")


def test_order_matters_in_lists_but_not_in_dicts_and_sets():
    assert ids_of(JOB, [0, 8]) != ids_of(JOB, [8, 0])
    assert ids_of(JOB, {"a": 1, "b": 2}) == ids_of(JOB, {"b": 2, "a": 1})
    assert ids_of(JOB, Seats(numbers=[0, 8])) == ids_of(JOB, Seats(numbers=[8, 0]))  # they collide, so order shows


def test_repeated_calls_get_new_ids_after_an_exception_but_not_after_a_crash():
    first = ids_of(JOB, "milk", repeats_calls=True)
    assert first == ids_of({**JOB, ATTEMPT_METADATA: "2"}, "milk", repeats_calls=True)
    assert first != ids_of({**JOB, RAISED_METADATA: "0.1"}, "milk", repeats_calls=True)


def test_only_the_calls_of_a_job_ask_for_ids_that_outlast_it():
    def is_of_job(metadata):
        context = Context(None, ref=ActorRef("s", "work"), action="run")
        context.metadata = {OPERATION_METADATA: "job-7", **metadata}
        ids = CallIds(context, repeats_calls=False, aliases={})
        return ids.next(ActorRef("s", "stock"), "take", 1, payloads.encode(1), "").is_of_job

    assert [True, False, False] == [is_of_job(each) for each in (JOB, {SCOPE_METADATA: ""}, {})]
    assert is_of_job({NESTED_METADATA: NestedCall("job-7", is_of_job=True).encoded()})
    assert not is_of_job({NESTED_METADATA: NestedCall("job-7").encoded()})


UNKNOWN = CallError("timed out", outcome="unknown")
NOT_APPLIED = CallError("no host", outcome="not_applied")


class NamedCall:
    """A named call that is in flight until `end`."""

    def __init__(self, ids, amount=100):
        self._calling = ids.calling(ActorRef("s", "account"), "debit", amount, payloads.encode(amount), "debit-7")
        self.id = self._calling.__enter__().operation_id

    def end(self, error=None):
        self._calling.__exit__(error and type(error), error, None)
        return self.id


def attempt(operation_id="pay-7"):
    context = Context(None, ref=ActorRef("s", "work"), action="run")
    context.metadata = {OPERATION_METADATA: operation_id}
    return CallIds(context, repeats_calls=False, aliases={})


@pytest.mark.parametrize("operation_id", ["pay-7", ""])
@pytest.mark.parametrize("error", [UNKNOWN, asyncio.CancelledError()])
def test_named_call_keeps_its_id_after_an_unknown_outcome_until_it_succeeds(operation_id, error):
    ids = attempt(operation_id)
    first = NamedCall(ids).end(error)

    assert first != NamedCall(ids, amount=5).end()
    assert first == NamedCall(ids).end(NOT_APPLIED)
    assert first == NamedCall(ids).end()
    assert first != NamedCall(ids).end()


def test_retries_of_a_handler_do_not_change_the_ids_of_its_later_calls():
    ids, next_attempt = attempt(), attempt()
    NamedCall(ids).end(UNKNOWN)

    assert [NamedCall(ids).end() for _ in range(2)] == [NamedCall(next_attempt).end() for _ in range(2)]


def test_turns_without_an_id_share_no_ids():
    assert NamedCall(attempt("")).end() != NamedCall(attempt("")).end()


def test_overlapping_equal_calls_are_each_retried_with_their_own_id():
    ids = attempt()
    in_doubt = {call.end(UNKNOWN) for call in [NamedCall(ids), NamedCall(ids)]}
    slow = NamedCall(ids)
    NamedCall(ids).end(UNKNOWN)

    assert 2 == len(in_doubt)
    assert in_doubt == {slow.id, NamedCall(ids).id}


def test_overlapping_retries_of_one_call_share_its_id_until_one_succeeds():
    ids = attempt()
    first = NamedCall(ids).end(UNKNOWN)
    slow = NamedCall(ids)

    assert first == NamedCall(ids).end()
    assert first == slow.end(UNKNOWN)
    assert first != NamedCall(ids).end()
