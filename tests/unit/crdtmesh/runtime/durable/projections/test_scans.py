"""A projection's new owner checks its sources in slices, and begins with those that are behind."""

import pytest

from crdtmesh.runtime.durable.projections import scans as projection_scans
from tests.unit.crdtmesh.runtime.durable.projections.changes_helpers import deploy, shop_with, stop

pytestmark = pytest.mark.stand_in

CARTS = [f"{number:03}" for number in range(24)]
LAST = CARTS[-1]


@pytest.fixture
def shop(monkeypatch):
    """A shop whose stopped projection lacks one event, of the last cart. Its next scan takes a tick for each cart."""
    shop = shop_with("count")
    shop.put(*[f"{cart}1" for cart in CARTS])
    stop(shop)
    shop.put(f"{LAST}2")
    monkeypatch.setattr(projection_scans, "SCAN_SLICE", 1)
    return shop


def is_scanning(shop):
    return shop.node.runtime.projections.scans.next_ns() is not None


def test_source_that_is_known_to_be_behind_comes_first(shop):
    shop.node.runtime.projections.meter.step()
    deploy(shop, "count")

    assert ["1", "2"] == shop.of(LAST)
    assert is_scanning(shop)


def test_source_comes_next_if_the_meter_finds_it_during_the_scan(shop):
    deploy(shop, "count")
    assert ["1"] == shop.of(LAST)
    shop.node.runtime.projections.meter.step()
    shop.run()

    assert ["1", "2"] == shop.of(LAST)


def test_new_event_does_not_wait_for_the_scan(shop):
    deploy(shop, "count")
    shop.put("zoe1")

    assert ["1"] == shop.of("zoe")
    assert ["1"] == shop.of(LAST)


def test_scan_starts_again_if_the_owner_loses_its_host_meanwhile(shop):
    deploy(shop, "count")
    stop(shop)
    shop.put(f"{CARTS[0]}2")
    assert not is_scanning(shop)
    deploy(shop, "count")
    for _ in CARTS:
        shop.run()

    assert ["1", "2"] == shop.of(CARTS[0])
    assert ["1", "2"] == shop.of(LAST)
    assert len(CARTS) + 2 == len(shop.told)
    assert not is_scanning(shop)
