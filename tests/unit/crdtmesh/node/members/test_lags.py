"""Lags report what a peer lacks and since when, and the peer's responses are validated."""

from collections.abc import Mapping

import msgpack
import pytest

from crdtmesh.node.members.lags import ANSWER_TIMEOUT_S, ASK_INTERVAL_S, RUNS_MAX, Lag, Lags
from tests.unit.crdtmesh.replication.mesh import STOCK, connected, increment

A, B = b"a" * 16, b"b" * 16


class Mesh:
    """This node, and one peer that reports its applied events."""

    def __init__(self) -> None:
        self.here: dict[bytes, int] = {}
        self.there: dict[bytes, int] | None = {}
        self.now_s = 0.0
        self.lags = Lags(lambda _: dict(self.here), self.ask, clock_s=lambda: self.now_s)

    async def ask(self, question: str, payload: bytes, timeout_s: float) -> Mapping[str, bytes]:
        assert ANSWER_TIMEOUT_S == timeout_s
        return {} if self.there is None else {"p": Lags(lambda _: self.there or {}, self.ask).answer()}

    async def look(self) -> Lag | None:
        """Polls the peer once more and returns its lag."""
        self.now_s += ASK_INTERVAL_S
        self.lags.of_peers({"p"})
        assert self.lags._asking is not None
        await self.lags._asking
        return self.lags.of_peers({"p"}).get("p")


async def test_lag_counts_unapplied_events_from_when_this_node_had_them() -> None:
    mesh = Mesh()
    mesh.here, mesh.there = {A: 5, B: 3}, {A: 5, B: 3}
    assert Lag(0, 0) == await mesh.look()

    mesh.here = {A: 7, B: 3}
    assert Lag(2, 0) == await mesh.look()
    mesh.there = None  # the peer is unreachable, so its last response still applies
    mesh.here = {A: 8, B: 3}
    assert Lag(3, 500) == await mesh.look()
    mesh.there = {A: 8, B: 9}  # the peer is ahead, which is no lag
    assert Lag(0, 0) == await mesh.look()


async def test_silent_peer_has_an_unknown_lag_until_it_is_dead() -> None:
    mesh = Mesh()
    mesh.there = None

    assert await mesh.look() is None
    mesh.lags.lost("p", heard_s=mesh.now_s)
    mesh.here = {A: 2}
    assert await mesh.look() is None
    assert {"p": Lag(2, 0)} == mesh.lags.of_peers({"p"}, dead={"p"})  # a dead peer cannot have received any later event


async def test_dead_peer_lacks_at_least_the_events_since_its_last_response() -> None:
    mesh = Mesh()
    mesh.here = mesh.there = {A: 5}
    await mesh.look()
    # There was no poll for a long time, during which the peer may have received everything.
    mesh.there, mesh.here, mesh.now_s = None, {A: 90}, 1_000.0
    mesh.lags.lost("p", heard_s=999.0)
    mesh.here = {A: 93}
    await mesh.look()
    assert {"p": Lag(3, 0)} == mesh.lags.of_peers({"p"}, dead={"p"})


async def test_too_many_replica_ids_are_compared_by_their_sum() -> None:
    mesh = Mesh()
    mesh.here = {number.to_bytes(4, "big"): 2 for number in range(RUNS_MAX + 40)}
    mesh.there = {**mesh.here, (0).to_bytes(4, "big"): 1}

    assert len(mesh.lags.answer()) < 1_000
    assert Lag(1, 0) == await mesh.look()


async def test_newer_events_of_a_peer_in_an_aged_mesh_do_not_hide_what_it_lacks() -> None:
    mesh = connected("ab")
    here, there = mesh["a"].replica, mesh["b"].replica
    for _ in range(RUNS_MAX + 1):
        mesh.update("a", STOCK, increment())
        mesh.drain()
        here.renew_replica_id(mesh.rng.randbytes(16))
    for node in "aabbb":
        mesh.update(node, STOCK, increment())

    async def ask(question: str, payload: bytes, timeout_s: float) -> Mapping[str, bytes]:
        return {"b": Lags(there.applied_by_run, ask).answer(payload)}

    lags = Lags(here.applied_by_run, ask, own_runs=here.succession.own_runs)
    assert {"b": 2} == await lags.asked()
    mesh.drain()
    assert {"b": 0} == await lags.asked()


@pytest.mark.parametrize("answer", [b"", b"\xc1", b"\x01", msgpack.packb({1: 2}), msgpack.packb({b"a": "b"}), b"\x81"])
async def test_invalid_response_changes_nothing(answer: bytes) -> None:
    async def ask(*_: object) -> Mapping[str, bytes]:
        return {"p": answer}

    lags = Lags(dict, ask)
    lags.of_peers({"p"})
    assert lags._asking is not None
    await lags._asking
    assert {} == lags.of_peers({"p"})


async def test_explicit_poll_ignores_earlier_responses_of_a_peer() -> None:
    """The peer may have lost its disk since its last response."""
    mesh = Mesh()
    mesh.here, mesh.there = {A: 5}, {A: 5}
    assert {"p": 0} == await mesh.lags.asked()
    mesh.now_s, mesh.there = 1.0, {A: 2}
    assert {"p": 3} == await mesh.lags.asked()
    mesh.now_s, mesh.there = 2.0, None
    assert {} == await mesh.lags.asked()
