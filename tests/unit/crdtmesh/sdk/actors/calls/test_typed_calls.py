"""Calls that are given as actions find their actor, and `Context[T]` is compared with `state=`."""

import inspect
import warnings
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, TypedDict, TypeVar

import pytest

from crdtmesh.sdk import ActorRef, Client, Context, Job, ORSet, PNCounter, System, action
from crdtmesh.sdk.actors.calls import call_signatures as signatures
from crdtmesh.sdk.client.typed_calls import SendOptions, SubmitOptions
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.modes import Awaited
from crdtmesh.wire import payloads

shop, office = System("shop"), System("office")
OWN = ActorRef("shop", "42", "order")


@shop.actor("order", unnamed=True)
class Order:
    @action(name="mark-as")
    def mark(self, ctx, status: str | None): ...


@shop.actor("left", "right")
class Till:
    @action
    def sell(self, ctx, item: str, count: int = 1): ...


@office.actor("ledger")
class Ledger:
    @action
    def close(self, ctx): ...


@pytest.mark.parametrize(
    ("values", "options", "expected"),
    [
        ((Order.mark, "paid"), {}, (OWN, "mark-as", "paid")),
        ((Order().mark, None), {"name": "7"}, (("shop", "7", "order"), "mark-as", None)),
        ((Till.sell, "tea", 2), {"name": "left"}, (("shop", "left", ""), "sell", {"item": "tea", "count": 2})),
        ((Ledger.close,), {}, (("office", "ledger", ""), "close", None)),
    ],
)
def test_effect_finds_the_actor_of_its_action(values, options, expected):
    ctx = Context(None, ref=OWN)
    ctx.effect(*values, **options)
    request = ctx.asks.workflow.effects[0].request
    target = request.actor.id
    argument = payloads.decode(request.value.type_url, request.value.value)
    assert expected == ((target.system, target.name, target.parent), request.action_name, argument)


@pytest.mark.parametrize(
    ("values", "options", "message"),
    [
        ((Till.sell, "tea"), {}, "shop/left, shop/right, and 2 actors match"),
        ((Till.sell, "tea"), {"name": "middle"}, "no actors match"),
        ((Order.mark, "paid"), {"name": ""}, "name: expected"),
        ((Order.mark, "paid"), {"name": None}, "name: expected"),
        ((Order.mark,), {"status": "paid"}, "by position"),
        ((Till, "sell"), {}, "an action of a class"),
        ((Ledger.close,), {"answers": Till.sell}, "answers: expected an action of"),
    ],
)
def test_call_that_cannot_be_resolved_requests_nothing(values, options, message):
    ctx = Context(None, ref=OWN)
    with pytest.raises((DefinitionError, TypeError, ValueError), match=message):
        ctx.submit(*values, **options)
    assert ctx.asks is None


@pytest.mark.parametrize(
    ("method", "options"),
    [
        (Context.effect, signatures.EffectOptions),
        (Context.submit, signatures.TurnJobOptions),
        (Client.send, SendOptions),
        (Client.submit, SubmitOptions),
    ],
)
def test_type_checkers_know_every_option(method, options):
    parameters = inspect.signature(method).parameters.values()
    keywords = {each.name for each in parameters if each.kind is each.KEYWORD_ONLY}
    assert keywords - {"answers", "returns"} | {"system", "name"} == options.__optional_keys__


def test_inherited_action_of_another_class_does_not_go_to_the_calling_actor():
    class Sender:
        @action
        def send(self, ctx): ...

    post = System("post")

    @post.actor("mail")
    class Mail(Sender): ...

    @post.actor("sms")
    class Sms(Sender): ...

    ctx = Context(None, ref=ActorRef("post", "mail"))
    with pytest.raises(DefinitionError, match="shared by the classes Mail, Sms"):
        ctx.effect(Sms.send)
    ctx.effect(Sms.send, name="sms")
    ctx.effect(Mail().send)
    assert ["sms", "mail"] == [effect.request.actor.id.name for effect in ctx.asks.workflow.effects]


def test_job_can_be_annotated_without_its_result():
    assert Job[Awaited, Any] == Job[Awaited]


@dataclass
class Cart:
    count: int = 0


class Totals(TypedDict, total=False):
    count: int


def warnings_for(state, context):
    class Actor:
        @action
        def act(self, ctx: context): ...

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        System("shop").actor("actor", state=state)(Actor)
    return caught


@pytest.mark.parametrize(
    ("state", "annotated"),
    [(ORSet, PNCounter), ("ORSet", Cart), (None, Cart), (Cart, None), (Cart, Totals), (ORSet[str], ORSet[int])],
)
def test_context_that_contradicts_the_state_gets_a_warning(state, annotated):
    (warning,) = warnings_for(state, Context[annotated])
    assert "Actor.act: ctx is annotated as Context[" in str(warning.message)
    assert __file__ == warning.filename


@pytest.mark.parametrize(
    ("state", "annotated"),
    [
        ("ORSet", ORSet[str]),
        (ORSet[int | str], ORSet[str | int]),
        (None, None),
        (Cart, Any),
        (Cart, Cart | None),
        (Cart, TypeVar("T")),
        (dict, Totals),
        (Totals, Mapping[str, int]),
    ],
)
def test_context_that_may_be_right_gets_no_warning(state, annotated):
    assert [] == warnings_for(state, Context[annotated])
