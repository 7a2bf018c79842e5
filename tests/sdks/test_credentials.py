"""The conformance programs connect over TLS with the environment's credentials, and load renewed ones."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import sys
from pathlib import Path

import pytest

from tests.e2e.conftest import Nodes
from tests.e2e.security.endpoints_helpers import Guarded
from tests.sdks.driver import Program, run_case
from tests.sdks.programs import build_go, copy_typescript
from tests.sdks.toolchains import require

VARIABLES = {"token": "CRDTMESH_TOKEN_FILE", "certificate": "CRDTMESH_CLIENT_CERTIFICATE"}
ECHO = {"do": "call", "actor": "plain", "action": "echo", "argument": "hello", "until": "hello"}


async def issue(guarded: Guarded, kind: str) -> str:
    """Returns the text of a new token or certificate."""
    if kind == "certificate":
        issued = await guarded.admin("certs", "issue", "till", "--role", "host")
        return await asyncio.to_thread(Path(issued.json()["certificate"]).read_text)
    return (await guarded.admin("tokens", "issue", "till", "--role", "host")).out


async def replace_identity(guarded: Guarded, kind: str, credentials: Path) -> None:
    """Gives the cluster a new authority and the client new credentials, which invalidates all earlier ones."""
    shutil.rmtree(guarded.folder, ignore_errors=True)
    await guarded.admin("certs", "init")
    await guarded.admin("certs", "issue", "a")
    await asyncio.to_thread(credentials.write_text, await issue(guarded, kind))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", VARIABLES)
async def test_programs_use_and_renew_the_credentials_of_the_environment(
    kind: str, typescript: Path, tmp_path: Path
) -> None:
    require("go")
    commands = [build_go(tmp_path), copy_typescript(typescript), [sys.executable, "-m", "tests.sdks.python_program"]]
    guarded = Guarded(Nodes(tmp_path))
    credentials = tmp_path / "credentials"
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(guarded.nodes.kill)
        await replace_identity(guarded, kind, credentials)
        secured = ("--identity-dir", str(guarded.folder), "--api-bind", "0.0.0.0", "--api-auth", kind)
        node = guarded.node = await guarded.nodes.start("a", *secured)
        environment = os.environ | {
            "CRDTMESH_ENDPOINT": guarded.endpoint,
            "CRDTMESH_AUTHORITY": str(guarded.folder / "authority.pem"),
            VARIABLES[kind]: str(credentials),
        }
        for command in commands:
            program = await Program.start(command, "", env=environment)
            stack.push_async_callback(program.kill)
            await run_case(program, node, [ECHO])
            await node.stop()
            await replace_identity(guarded, kind, credentials)
            await node.start()
            await run_case(program, node, [ECHO])
            await program.kill()
