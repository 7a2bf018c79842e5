"""`crdtmesh once` runs a command at most once in the mesh, however the command ends."""

from __future__ import annotations

import asyncio
from pathlib import Path

from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import Ran, crdtmesh, eventually
from tests.e2e.conftest import Nodes, linked


async def once(node: LocalNode, *arguments: str, code: str) -> Ran:
    return await crdtmesh("once", *arguments, "--", "sh", "-c", code, endpoint=node.grpc)


async def test_only_one_of_many_concurrent_attempts_runs_the_command(nodes: Nodes, tmp_path: Path) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    ran = tmp_path / "ran"

    tried = await asyncio.gather(*(once(node, "jobs/nightly", code=f"echo run >> {ran}") for node in (a, b) * 3))

    assert [0] * 6 == [each.code for each in tried], tried
    assert "run\n" == ran.read_text()
    assert 5 == sum(each.err.startswith("jobs/nightly was ") for each in tried)


async def test_failed_command_is_rerun_only_on_request(nodes: Nodes) -> None:
    a = await nodes.start("a")

    assert 3 == (await once(a, "jobs/one", code="exit 3")).code
    again = await once(a, "jobs/one", code="echo again")
    assert (0, "") == (again.code, again.out)
    assert "exit code 3; --retry runs it again" in again.err
    assert "again\n" == (await once(a, "jobs/one", "--retry", code="echo again")).out
    assert "" == (await once(a, "jobs/one", "--retry", code="echo again")).out


async def test_a_claim_outlives_the_process_that_made_it(nodes: Nodes) -> None:
    a = await nodes.start("a")

    assert -9 == (await once(a, "jobs/one", code="kill -9 $PPID")).code

    for options in ((), ("--retry",)):
        assert "" == (await once(a, "jobs/one", *options, code="echo again")).out
    assert "crdtmesh state delete jobs/once/one" in (await once(a, "jobs/one", "--retry", code="echo again")).err
    assert 0 == (await crdtmesh("state", "delete", "jobs/once/one", endpoint=a.grpc)).code
    assert "again\n" == (await once(a, "jobs/one", code="echo again")).out


async def test_nothing_is_claimed_for_a_command_that_can_not_run(nodes: Nodes, tmp_path: Path) -> None:
    a = await nodes.start("a")
    (tmp_path / "script").write_text("echo no interpreter is named")
    (tmp_path / "script").chmod(0o755)

    for program in ("no-such-program", str(tmp_path / "script")):
        refused = await crdtmesh("once", "jobs/one", "--", program, endpoint=a.grpc)
        assert (2, True) == (refused.code, "can't be run" in refused.err or "can be run" in refused.err), refused
    assert "now\n" == (await once(a, "jobs/one", code="echo now")).out
    await once(a, "jobs/two", code="exit 3")
    await crdtmesh("once", "jobs/two", "--retry", "--", str(tmp_path / "script"), endpoint=a.grpc)
    assert "exit code 3; --retry runs it again" in (await once(a, "jobs/two", code="echo again")).err


async def test_a_command_that_ends_while_its_node_restarts_may_be_retried(nodes: Nodes, tmp_path: Path) -> None:
    a = await nodes.start("a")
    began, go_on = tmp_path / "began", tmp_path / "go-on"
    wait = f"touch {began}; until [ -e {go_on} ]; do sleep 0.05; done; exit 3"
    failing = asyncio.create_task(once(a, "jobs/one", code=wait))
    assert await eventually(lambda: asyncio.sleep(0, began.exists()))

    await a.stop()
    go_on.touch()
    await a.start()

    assert 3 == (await failing).code
    assert "again\n" == (await once(a, "jobs/one", "--retry", code="echo again")).out
