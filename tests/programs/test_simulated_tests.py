"""Ordinary simulated tests, which meet the newer warnings and reports. They pass on both releases."""

import socket
import warnings
from unittest.mock import MagicMock

import pytest

from crdtmesh.sdk import Context, HandlerError, System, action
from crdtmesh.testing import Counterexample, simulated

pytestmark = pytest.mark.slow


def system_of(handler) -> System:
    system = System("app")

    @system.actor("back")
    class Back:
        @action
        def work(self, ctx: Context) -> object:
            return handler()

    @system.actor("front")
    class Front:
        @action
        def work(self, ctx: Context) -> None:
            return ctx.forward("back", "work")

    return system


async def results(cluster) -> list:
    """Calls the handler directly, behind a forward and as a job."""
    client, found = cluster.client(), []
    job = await client.submit("app", "back", "work")
    for call in (client.actor("app", "back").work, client.actor("app", "front").work, job.result):
        try:
            found.append(await call())
        except HandlerError:
            found.append("failed")
    return found


@simulated(system_of(lambda: int("x")), count=1, seeds=1)
async def test_exception_that_a_caller_handles_gives_no_warning(cluster) -> None:
    assert ["failed"] * 3 == await results(cluster)


def test_own_connection_and_a_configured_mock_still_work() -> None:
    fakes = []
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as database:

        @simulated(system_of(lambda: database.send(fakes[0].query())), count=1, seeds=1)
        async def test(cluster) -> None:
            fakes.append(cluster.outside(MagicMock(**{"query.return_value": b"row"})))
            assert [3] * 3 == await results(cluster)

        with warnings.catch_warnings(action="ignore"):
            test()


def test_counterexample_keeps_its_cause() -> None:
    @simulated(system_of(lambda: int("x")), count=1, seeds=1)
    async def test(cluster) -> None:
        await cluster.client().invoke("app", "back", "work")

    with pytest.raises(Counterexample, match="HandlerError: ValueError") as found:
        test()

    assert isinstance(found.value.__cause__, HandlerError)
