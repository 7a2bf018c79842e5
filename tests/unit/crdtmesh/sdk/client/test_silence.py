"""When a client gives up a silent node, in virtual time."""

import asyncio
import math

import pytest

from crdtmesh.sdk.transport import silence
from tests.unit.crdtmesh.sdk.virtual_time import Clock


def replacement(monkeypatch, *, silent_from, silent_s, has_calls=True, has_watches=False, own="dead"):
    """Returns the address that replaces a node with a slow call, and the seconds of silence until then; or None."""
    loop = Clock()

    async def responds(_):
        if loop.time() >= silent_from:
            await asyncio.sleep(min(silent_from + silent_s - loop.time(), 60))
        return True

    async def responds_at(address):
        return address == "alive"

    async def story():
        detector = silence.SilenceDetector(
            None, own, heard_at=lambda: 0.0, has_calls=lambda: has_calls, has_watches=lambda: has_watches
        )
        try:
            address = await asyncio.wait_for(detector.wait_for_replacement(["dead", "alive"]), 10)
        except TimeoutError:
            return None
        return address, loop.time() - silent_from

    monkeypatch.setattr(silence, "_responds", responds)
    monkeypatch.setattr(silence, "_responds_at", responds_at)
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        return runner.run(story())


@pytest.mark.parametrize("silent_from", [3.01, 3.1, 3.19, 3.21, 3.39])
def test_node_is_left_within_two_seconds_but_not_for_a_pause_of_one(monkeypatch, silent_from):
    assert replacement(monkeypatch, silent_from=silent_from, silent_s=1.15) is None
    address, waited_s = replacement(monkeypatch, silent_from=silent_from, silent_s=math.inf)
    assert "alive" == address
    assert waited_s < 1.8


def test_idle_client_stays_at_a_silent_node(monkeypatch):
    assert replacement(monkeypatch, silent_from=0, silent_s=math.inf, has_calls=False) is None


def test_client_that_only_watches_leaves_a_silent_node_within_five_seconds(monkeypatch):
    _, waited_s = replacement(monkeypatch, silent_from=3.01, silent_s=math.inf, has_calls=False, has_watches=True)
    assert waited_s < 5


def test_client_stays_at_a_node_that_responds_on_a_new_connection(monkeypatch):
    assert replacement(monkeypatch, silent_from=0, silent_s=math.inf, own="alive") is None
