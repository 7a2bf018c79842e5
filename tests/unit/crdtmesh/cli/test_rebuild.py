"""The timeout and the progress of a rebuild, and the lag that `status` shows meanwhile."""

import asyncio
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from crdtmesh.cli.actors import rebuild
from crdtmesh.cli.node import status
from crdtmesh.cli.support import client as support
from crdtmesh.cli.support import progress
from crdtmesh.sdk import ActorRef, Client, Refused, SourceLag
from crdtmesh.sdk.actors.folding import RebuildReport
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import ListActorsResponse
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import KeptCall, ListKeptCallsResponse


@pytest.mark.parametrize(("options", "expected_s"), [((), 3_600), (("--timeout", "10"), 10)])
def test_rebuild_may_take_an_hour_unless_a_timeout_is_given(monkeypatch, options, expected_s):
    timeouts = []

    async def invoke(*_, timeout, **__):  # noqa: ASYNC109 - as `Client.invoke`
        timeouts.append(timeout)
        return RebuildReport(7)

    async def call(function, _address, _timeout_s, output, arguments):
        await function(SimpleNamespace(invoke=invoke), output=output, **arguments)

    monkeypatch.setattr(support, "_call", call)
    result = CliRunner().invoke(rebuild.command, ["shop/ann", "--parent", "cart", "--endpoint", "unused:1", *options])

    assert "rebuilt 1 actor from 7 events\n" == result.output
    assert [expected_s] == timeouts


def test_long_rebuild_of_one_actor_shows_the_events_that_its_host_reports(monkeypatch):
    calls, is_reported = [], asyncio.Event()

    async def invoke(*_, operation_id, **__):
        calls.append(operation_id)
        await is_reported.wait()
        await asyncio.sleep(0.01)
        return RebuildReport(7)

    async def subscribe(*_):
        yield SimpleNamespace(value={"operation_id": calls[0], "done": 3, "total": 7})
        yield SimpleNamespace(value={"operation_id": "another rebuild", "done": 1, "total": 2})
        is_reported.set()

    async def call(function, _address, _timeout_s, output, arguments):
        await function(SimpleNamespace(invoke=invoke, subscribe=subscribe), output=output, **arguments)

    monkeypatch.setattr(support, "_call", call)
    monkeypatch.setattr(rebuild, "_POLL_S", 0)
    monkeypatch.setattr(progress, "_LOG_S", 0)
    result = CliRunner().invoke(rebuild.command, ["shop/ann", "--parent", "cart", "--endpoint", "unused:1"])

    assert "0 of 1 actors, 3 of 7 events" == result.stderr.splitlines()[-1]


@pytest.mark.parametrize("is_lower_bound", [False, True])
def test_status_says_at_least_only_of_a_lower_bound(capsys, is_lower_bound):
    names = {"system": "shop", "actor": "sales", "source": "cart"}
    lag = SourceLag(**names, pending=12, oldest_s=1.0, problem="", is_lower_bound=is_lower_bound)
    status._show_work(SimpleNamespace(work=(), pauses=(), projection_lags=[lag]))

    assert is_lower_bound == ("at least 12" in capsys.readouterr().out)


def test_rebuild_of_a_template_skips_an_instance_that_was_deleted_meanwhile(monkeypatch):
    rebuilt = []

    async def instances(system, parent):
        return [ActorRef(system, name, parent) for name in ("ann", "deleted", "eve")]

    async def invoke(_system, name, _action, existing=False, **_):
        if existing and name == "deleted":
            raise Refused("unknown_instance")
        rebuilt.append(name)
        return RebuildReport(1)

    async def call(function, _address, _timeout_s, output, arguments):
        await function(SimpleNamespace(invoke=invoke, instances=instances), output=output, **arguments)

    monkeypatch.setattr(support, "_call", call)
    result = CliRunner().invoke(rebuild.command, ["shop/cart", "--endpoint", "unused:1"])

    assert ["ann", "eve"] == rebuilt
    assert f"rebuilt {len(rebuilt)} actors from {len(rebuilt)} events\n" == result.output


@pytest.mark.parametrize("name", ["sales", "renamed"])
async def test_stuck_rebuild_is_reported_beside_a_full_page_of_dead_letters(monkeypatch, name):
    rows = [KeptCall(kind="call", phase="given up")] * 1_000
    rows.append(KeptCall(kind="event", phase="waiting", actor={"system": "shop", "name": "sales"}, reason="no price"))

    async def unary(method, request, _timeout):
        if method == "Actors.List":
            return ListActorsResponse(actors=[{"id": {"name": name}, "stored_name": "sales"}])
        return ListKeptCallsResponse(calls=[row for row in rows if request.kind in ("", row.kind)][:1_000])

    client = Client("unused:1")
    monkeypatch.setattr(client, "unary", unary)

    assert "no price" in await rebuild._stuck(client, ActorRef("shop", name))


@pytest.mark.parametrize("has_changed", [False, True])
def test_rebuild_reports_a_changed_state(monkeypatch, has_changed):
    async def invoke(*_, **__):
        return rebuild.RebuildReport(7, has_changed)

    async def call(function, _address, _timeout_s, output, arguments):
        await function(SimpleNamespace(invoke=invoke), output=output, **arguments)

    monkeypatch.setattr(support, "_call", call)
    result = CliRunner().invoke(rebuild.command, ["shop/ann", "--parent", "cart", "--endpoint", "unused:1"])

    assert "rebuilt 1 actor from 7 events\n" == result.stdout
    assert has_changed == ("changed the state of" in result.stderr)
