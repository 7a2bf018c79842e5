"""The Go and TypeScript projects of `crdtmesh new` build outside the checkout, pass their tests, and serve calls."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import pytest

from crdtmesh.sdk import CallError, Client
from tests.e2e.conftest import Nodes
from tests.node_warnings import assert_no_warnings
from tests.sdks.driver import ANSWER_TIMEOUT_S
from tests.sdks.toolchains import ROOT, require, run

# The project's build fails unless these types are inferred.
TYPES = """
import { actor, opaque, PNCounter, TestActor, validated } from 'crdtmesh'
import { z } from 'zod'

const wallet = actor('wallet', opaque(() => ({ cents: 0 })), {
  topUp: validated(z.object({ cents: z.string().transform(Number) }), (state, { cents }) => {
    state.value.cents += cents
    // @ts-expect-error
    cents.length
    // @ts-expect-error
    state.value.euros
  }),
  // @ts-expect-error
  rename: validated(z.int(), (_, name: string) => name),
})
// @ts-expect-error
new TestActor('post', wallet).state.value.euros
const actors = [wallet]
actors.push(actor('visits', PNCounter, {}))
"""


def build_go(project: Path) -> list[str]:
    require("go")
    assert "" == run("gofmt", "-l", ".", folder=project)
    assert "ok" in run("go", "test", "-mod=readonly", "./...", folder=project)
    run("go", "build", "-mod=readonly", folder=project)
    return ["./my-inn"]


def build_typescript(project: Path) -> list[str]:
    require("npm")
    (project / "src" / "types.ts").write_text(TYPES)
    run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", folder=project)
    assert "pass 2" in run("npm", "test", folder=project)
    return ["node", "dist/main.js"]


def test_typescript_project_builds_with_pnpm(tmp_path: Path) -> None:
    require("npm")
    run(sys.executable, "-m", "crdtmesh", "new", "inn", "--language", "typescript", folder=tmp_path)
    pnpm = ("npm", "exec", "--prefer-offline", "--yes", "pnpm@10", "--")
    assert "pass 2" in run(*pnpm, "install-test", "--prefer-offline", folder=tmp_path / "inn")


@pytest.mark.parametrize("language", ["go", "typescript"])
async def test_new_project_passes_its_tests_and_serves_calls(language: str, tmp_path: Path) -> None:
    run(sys.executable, "-m", "crdtmesh", "new", "My Inn", "--language", language, folder=tmp_path)
    project = tmp_path / "My Inn"
    assert [] == [path for path in project.rglob("*") if path.is_file() and f"{ROOT}/sdks" in path.read_text()]
    command = build_go(project) if language == "go" else build_typescript(project)
    nodes = Nodes(tmp_path)
    try:
        node = await nodes.start("a")
        await check_host(command, project, node.grpc)
        await assert_no_warnings([node.log_path], [node.grpc])
    finally:
        await nodes.kill()


async def check_host(command: list[str], project: Path, address: str) -> None:
    host = await asyncio.create_subprocess_exec(
        *command,
        cwd=project,
        env=os.environ | {"CRDTMESH_ENDPOINT": address},
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    try:
        assert b"serving my-inn" in await asyncio.wait_for(host.stdout.readline(), ANSWER_TIMEOUT_S)
        async with Client(address) as client:
            assert "Welcome, ada" == await client.invoke("my-inn", "guests", "arrive", "ada")
            with pytest.raises(CallError, match="argument") as refused:
                await client.invoke("my-inn", "guests", "arrive", 5)
            assert "not_applied" == refused.value.outcome
            assert ["ada"] == await client.invoke("my-inn", "guests", "present")
            (guests,) = await client.actors("my-inn")
            assert '"string"' in next(each.argument for each in guests.schemas if each.action == "arrive")
    finally:
        host.terminate()
    assert 0 == await asyncio.wait_for(host.wait(), ANSWER_TIMEOUT_S)
