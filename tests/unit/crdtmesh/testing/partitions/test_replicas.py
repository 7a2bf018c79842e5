"""Replicas that a test drives by hand."""

import contextlib
from dataclasses import dataclass
from datetime import timedelta

import pytest

from crdtmesh.sdk import (
    BoundedCounter,
    Context,
    HandlerError,
    InvalidRequest,
    LWWMap,
    LWWRegister,
    Refused,
    RightsUnreachable,
    SoldOut,
    System,
    action,
)
from crdtmesh.testing import Replicas
from tests.unit.crdtmesh.testing.partitions import mistakes
from tests.unit.crdtmesh.testing.partitions.mistakes import BoundedStock, CheckedStock, CountInMap, TagsInSet

system = System("office")


@dataclass
class Desk:
    user: str


@system.actor("desks", state=LWWMap[Desk])
class Desks:
    @action
    def take(self, ctx: Context[LWWMap[Desk]], desk: str, user: str) -> Desk:
        ctx.state[desk] = Desk(user)
        if not user:
            raise ValueError("no user")
        return ctx.state[desk]

    @action
    def announce(self, ctx: Context[LWWMap[Desk]]) -> None:
        ctx.effect("sign", "show", "now")
        ctx.effect("sign", "show", "later", delay=60)

    @action
    async def label(self, ctx: Context[LWWMap[Desk]], text: str) -> str:
        await ctx.actor(Sign, "sign").show(text)
        return await ctx.actor(Sign, "sign").read()

    @action
    async def book(self, ctx: Context[LWWMap[Desk]]) -> str:
        try:
            await ctx.actor(Ledger, "ledger").book()
        except InvalidRequest as error:
            return str(error)
        return "booked"


@system.actor("sign", "banner", state=LWWRegister)
class Sign:
    @action
    def show(self, ctx: Context[LWWRegister[str]], text: str) -> str:
        ctx.state.set(text)
        return ctx.now.isoformat()

    @action
    def read(self, ctx: Context[LWWRegister[str]]) -> str:
        return ctx.state.value or ""


@system.actor("ledger", state=dict)
class Ledger:
    @action
    def book(self, ctx: Context[dict]) -> None: ...


@system.actor("porter")
class Porter:
    @action
    def greet(self, ctx: Context) -> None: ...


async def test_exchange_reaches_only_the_named_replicas():
    async with Replicas(mistakes.system, TagsInSet) as replicas:
        await replicas.at("n1").tag("red")
        await replicas.at("n3").tag("blue")
        replicas.exchange("n1", "n2")
        assert [{"red"}, {"red"}, {"blue"}] == [set(replicas.state(name)) for name in replicas.names]
        assert {"red", "blue"} == set(replicas.merged())
        assert {"blue"} == set(replicas.state("n3"))
        replicas.exchange()
        assert [{"red", "blue"}] * 3 == [set(replicas.state(name)) for name in replicas.names]


async def test_handler_sees_what_an_exchange_has_brought():
    async with Replicas(mistakes.system, CountInMap, count=2) as replicas:
        assert 1 == await replicas.at("n1").add("milk")
        assert 1 == await replicas.at("n2").add("tea")
        replicas.exchange()
        assert 2 == await replicas.at("n2").add("milk")


async def test_results_and_states_have_their_declared_classes():
    async with Replicas(system, Desks) as replicas:
        assert Desk("ada") == await replicas.at("n1").take("window", "ada")
        assert Desk("ada") == replicas.state("n1")["window"]


async def test_failed_turn_changes_no_replica():
    async with Replicas(system, Desks) as replicas:
        with pytest.raises(HandlerError, match="no user"):
            await replicas.at("n1").take("window", "")
        assert {} == dict(replicas.merged())
    async with Replicas(mistakes.system, CheckedStock) as stock:
        with pytest.raises(Refused, match="sold_out"):
            await stock.at("n1").sell(1)


async def test_bounded_counter_spends_only_the_rights_of_its_replica():
    async with Replicas(mistakes.system, BoundedStock, "tea") as replicas:
        await replicas.at("n1").deliver(2)
        with pytest.raises(SoldOut):
            await replicas.at("n2").sell(1)
        replicas.exchange()
        with pytest.raises(RightsUnreachable):
            await replicas.at("n2").sell(1)
        await replicas.at("n1").sell(2)
        assert 0 == replicas.merged().value


@pytest.mark.parametrize(("skew", "winner"), [(0, "second"), (5, "first"), (timedelta(hours=1), "first")])
async def test_later_stamp_wins_by_the_skewed_clocks(skew, winner):
    async with Replicas(system, Sign, "sign") as replicas:
        replicas.skew("n1", skew)
        await replicas.at("n1").show("first")
        await replicas.at("n2").show("second")
        assert winner == replicas.merged().value


@pytest.mark.parametrize("skew", [-60, "-1m"])
async def test_handler_reads_the_clock_of_its_replica(skew):
    async with Replicas(system, Sign, "banner") as replicas:
        replicas.skew("n2", skew)
        assert "2030-01-01T00:00:01+00:00" == await replicas.at("n1").show("")
        assert "2029-12-31T23:59:02+00:00" == await replicas.at("n2").show("")


async def test_effects_are_recorded_and_not_run():
    async with Replicas(system, Desks) as replicas:
        await replicas.at("n1").announce()
        assert [("sign", "show", "now"), ("sign", "show", "later")] == replicas.asked("n1")
        assert [] == replicas.asked("n2")


async def test_nested_call_runs_at_the_replica_unless_its_target_has_a_single_writer():
    async with Replicas(system, Desks) as replicas:
        assert "quiet" == await replicas.at("n1").label("quiet")
        assert "use ActorTestKit" in await replicas.at("n1").book()


async def test_lifespan_runs_once_for_all_replicas():
    entered = []

    @contextlib.asynccontextmanager
    async def lifespan(_):
        entered.append("open")
        yield
        entered.append("closed")

    with_lifespan = System("till", lifespan=lifespan)
    with_lifespan.actor("stock", state=BoundedCounter)(type("Stock", (BoundedStock,), {}))
    async with Replicas(with_lifespan, with_lifespan.actors["stock"].actor_class) as replicas:
        for name in replicas.names:
            await replicas.at(name).deliver(1)
    assert ["open", "closed"] == entered


@pytest.mark.parametrize(
    ("actor", "message"),
    [
        (Ledger, "'ledger' has single-writer state; .* use ActorTestKit"),
        (Porter, "'porter' has no state; .* use ActorTestKit"),
        (Sign, "pass one of the names 'sign', 'banner'"),
        (TagsInSet, "pass the system that declares it"),
    ],
)
def test_unsuitable_actor_is_refused_with_the_remedy(actor, message):
    with pytest.raises(ValueError, match=message):
        Replicas(system, actor)


def test_wrong_replica_names_are_refused():
    replicas = Replicas(system, Desks)
    with pytest.raises(ValueError, match="no replica 'a'; known: n1, n2, n3"):
        replicas.at("a")
    with pytest.raises(ValueError, match="at least two replicas"):
        replicas.exchange("n1")
