"""The farm on three simulated machines, of which none reaches another for a night."""

import asyncio
from datetime import UTC, datetime

import pytest

from crdtmesh.testing import SimulatedCluster, simulated

from .actors import Zone, system
from .hardware import hardware

EVENING = datetime(2030, 6, 1, 22, tzinfo=UTC)


def record_valves(cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, str, bool]]:
    """Returns a list that gets the time, the zone and the position of each valve that is set."""
    valves = []

    def set_valve(zone: str, *, is_open: bool) -> None:
        valves.append((f"{cluster.now:%H:%M}", zone, is_open))

    monkeypatch.setattr(hardware, "set_valve", set_valve)
    return valves


@simulated(system, seeds=1, now=EVENING)
async def test_gateways_water_and_measure_through_a_night_without_a_majority(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    valves = record_valves(cluster, monkeypatch)
    office, north = cluster.client("n1"), cluster.client("n2")
    zones = office.table("farm", "zones", of=Zone)
    await zones.insert_many([Zone("orchard", "n2", 20), Zone("beans", "n3", 10)])
    await asyncio.gather(north.sync(), cluster.client("n3").sync())

    cluster.partition("n2")
    cluster.partition("n3")
    await north.table("farm", "zones", of=Zone).update("orchard", minutes=15)
    await zones.update("orchard", note="canker")
    await cluster.advance("7h5m")
    cluster.crash("n2")  # while its valve is open
    cluster.restart("n2")
    await cluster.advance("55m")

    assert sorted(valves) == [
        ("05:00", "beans", True),
        ("05:00", "orchard", True),
        ("05:10", "beans", False),
        ("05:15", "orchard", False),
    ]
    cluster.heal()
    await office.sync(timeout=60)
    assert await zones.get("orchard") == Zone("orchard", "n2", 15, "canker")
    for zone in ("orchard", "beans"):
        hours = [record.at.hour async for record in office.stream("farm", "soil").read(key=zone) if record.at]
        assert hours == [22, 23, 0, 1, 2, 3, 4, 5]


@simulated(system, count=1, seeds=1, now=EVENING)
async def test_gateway_that_is_off_until_noon_does_not_water(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    valves = record_valves(cluster, monkeypatch)
    await cluster.client().table("farm", "zones", of=Zone).insert(Zone("orchard", "n1", 20))
    await cluster.advance("1h")
    cluster.stop("n1")
    await cluster.advance("13h")
    await cluster.recover()
    await cluster.advance("2m")

    assert valves == []
    assert "irrigate" in [letter.action for letter in await cluster.dead_letters()]
