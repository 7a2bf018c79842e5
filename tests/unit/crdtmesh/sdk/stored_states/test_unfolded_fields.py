"""A release without `points` folds expired events. A later rebuild must not silently take the points away."""

from dataclasses import dataclass, make_dataclass

import pytest
from google.protobuf.type_pb2 import Type

from crdtmesh.common.call_metadata import FORCE_METADATA, REPORT_METADATA
from crdtmesh.sdk import CallError, Context, System, action, applies
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.stored_states.unfolded_fields import split_unfolded, values_at, with_unfolded
from crdtmesh.testing import simulated


@dataclass
class Paid:
    cents: int


def release(factor=1, **defaults):
    system, kind = System("bank"), make_dataclass("Balance", [(name, int, value) for name, value in defaults.items()])

    @system.actor("ann", state=kind, history="60s")
    class Account:
        @action
        def pay(self, ctx: Context, cents: int) -> None:
            ctx.emit(Paid(cents))

        @applies
        def paid(self, state: kind, event: Paid) -> None:
            for name in defaults:
                setattr(state, name, getattr(state, name) + factor * event.cents)

    return system


NEW, OLD = release(cents=0, points=0), release(cents=0)


async def deploy(cluster, system):
    cluster.restart("n1", system)
    await cluster.recover()


async def call(cluster, *arguments, **options):
    return await cluster.client().invoke("bank", "ann", *arguments, **options)


async def fold_under(cluster, system):
    await deploy(cluster, system)
    await cluster.advance(90)
    await call(cluster, "pay", 0)
    await cluster.advance(5)


async def rebuild(cluster, *flags):
    return await call(
        cluster, "crdtmesh.rebuild", operation_id=f"rebuild{len(flags)}", metadata=dict.fromkeys(flags, "1")
    )


@pytest.mark.slow
@simulated(NEW, seeds=1, count=1)
async def test_rebuild_that_would_change_an_unfolded_field_needs_force(cluster):
    await call(cluster, "pay", 30)
    await fold_under(cluster, OLD)
    await fold_under(cluster, NEW)
    with pytest.raises(CallError, match="without the field points"):
        await rebuild(cluster)
    assert {"cents": 30, "points": 30} == await call(cluster, "get")
    assert (await rebuild(cluster, FORCE_METADATA, REPORT_METADATA))["has_changed"]
    assert not (await rebuild(cluster, REPORT_METADATA))["has_changed"]


@pytest.mark.slow
@simulated(NEW, seeds=1, count=1)
async def test_field_that_is_removed_permanently_stops_neither_retention_nor_rebuilds(cluster):
    await call(cluster, "pay", 30)
    await fold_under(cluster, OLD)
    await call(cluster, "pay", 1)
    await deploy(cluster, release(factor=2, cents=0))
    await rebuild(cluster)
    assert 32 == (await call(cluster, "get"))["cents"]


@pytest.mark.slow
@simulated(release(cents=1_000), seeds=1, count=1)
async def test_rebuild_corrects_a_wrong_default(cluster):
    await call(cluster, "pay", 30)
    await deploy(cluster, OLD)
    await rebuild(cluster)
    assert {"cents": 30} == await call(cluster, "get")


@dataclass
class Bills:
    name: str
    paid: list[Paid]


@pytest.mark.parametrize(
    ("make", "path"),
    [
        (lambda name, number: Bills(name, [Paid(number)]), ("paid", "cents")),
        (lambda name, number: Type(name=name, syntax=number), ("6",)),
        (lambda name, number: Type(fields=[{"name": name, "number": number}]), ("fields", "3")),
    ],
)
def test_noted_path_outlasts_later_notes_and_selects_only_its_field(make, path):
    state = make("ann", 1)
    kind = OpaqueType(type(state))
    type_url, data = kind.encode(state)
    noted = with_unfolded(type_url, with_unfolded(type_url, data, {path}), {("99",)})
    assert (data, {path, ("99",)}) == split_unfolded(type_url, noted)
    expected = values_at(kind, kind.decode(type_url, noted), path)
    assert expected == values_at(kind, make("bob", 1), path)
    assert expected != values_at(kind, make("ann", 0), path)
    assert not values_at(kind, state, ("99",))
