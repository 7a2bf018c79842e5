"""An installation by pip from a source archive or a git URL runs outside the checkout.

These tests use the dependencies of the current environment. The "wheel" stage of `scripts/test_long.sh` tests a wheel
with freshly installed dependencies.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import aiohttp
import pytest

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.node_warnings import assert_no_warnings

pytestmark = pytest.mark.e2e

ROOT = Path(__file__).parents[3]


def source_archive(folder: Path) -> str:
    build = [sys.executable, "-m", "build", "--sdist", "--no-isolation", "--outdir", str(folder), str(ROOT)]
    subprocess.run(build, check=True, capture_output=True)
    (archive,) = folder.glob("*.tar.gz")
    return str(archive)


def git_address(folder: Path) -> str:
    subprocess.run(["git", "clone", "--quiet", "--bare", ROOT, folder / "crdtmesh.git"], check=True)
    return f"git+file://{folder}/crdtmesh.git"


def install(source: Callable[[Path], str], folder: Path) -> Path:
    """Returns the folder that contains the installed packages."""
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-build-isolation", "--no-compile"]
    subprocess.run([*command, "--target", folder / "packages", source(folder)], check=True)
    return folder / "packages"


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An installation from a source archive. The tests share it, and so its byte code."""
    return install(source_archive, tmp_path_factory.mktemp("installed"))


async def test_a_new_project_passes_its_test_and_runs_its_actor(installed: Path, tmp_path: Path) -> None:
    environment = {"PYTHONPATH": str(installed), "PYTHONSAFEPATH": "1"}
    project = tmp_path / "my-inn"

    async def python(*arguments: str, folder: Path) -> str:
        command = [sys.executable, "-m", *arguments]
        variables = {**os.environ, **environment}
        return await asyncio.to_thread(subprocess.check_output, command, cwd=folder, env=variables, text=True)

    created = json.loads(await python("crdtmesh", "new", "my-inn", "--format", "json", folder=tmp_path))
    assert "3 passed" in await python("pytest", folder=project)
    # The installation comes from an archive, so it knows no checkout.
    for language in ("go", "typescript"):
        new = ("crdtmesh", "new", "--language", language, "--contract", "--format", "json")
        packaged = json.loads(await python(*new, f"packaged-{language}", folder=tmp_path))
        copied = json.loads(await python(*new, f"copied-{language}", "--checkout", str(ROOT), folder=tmp_path))
        assert copied["files"] == packaged["files"]
    # The project needs no index for crdtmesh, and runs on the wheel that it carries.
    (wheel,) = (project / "vendor").iterdir()
    environment["PYTHONPATH"] = target = str(tmp_path / "deployed")
    install = ("pip", "install", "--no-deps", "--no-build-isolation", "--no-compile", "--target", target)
    await python(*install, ".", str(wheel), folder=project)
    (required,) = (Path(target) / "my_inn-0.1.0.dist-info").glob("METADATA")
    assert f"@ {wheel.as_uri()}\n" in required.read_text()
    arguments = ("--discovery", "none", "--actors", created["actors"])
    node = LocalNode("inn", tmp_path, cluster="new", arguments=arguments, environment=environment)
    await node.start()
    try:
        async with Client(node.grpc) as client:
            assert "Welcome, ada" == await client.invoke("my-inn", "guests", "arrive", "ada")
            assert ["ada"] == await client.invoke("my-inn", "guests", "present")
        await assert_no_warnings([node.log_path], [node.grpc])
    finally:
        await node.stop()


async def test_simulated_test_of_the_guide_tells_its_story(installed: Path, tmp_path: Path) -> None:
    guide = (ROOT / "docs/guides/testing.md").read_text()
    for name, text in re.findall(r"Save this as `(\w+\.py)`:\n\n```python\n(.*?)```", guide, re.DOTALL):
        (tmp_path / name).write_text(text)
    variables = {**os.environ, "PYTHONPATH": str(installed)}
    command = [sys.executable, "-m", "pytest", "test_billing.py"]

    done = await asyncio.to_thread(subprocess.run, command, cwd=tmp_path, env=variables, capture_output=True, text=True)

    assert 1 == done.returncode
    assert "Counterexample: seed" in done.stdout
    assert "(outcome unknown)" in done.stdout
    assert "attempt 2 begins" in done.stdout


def start_of_unit(project: Path) -> tuple[list[str], dict[str, str]]:
    (line,) = re.findall(
        r"^ExecStart=.* up --bind 0.0.0.0 (.*)", (project / "deploy/crdtmesh.service").read_text(), re.MULTILINE
    )
    return line.split(), {}


def start_of_image(project: Path) -> tuple[list[str], dict[str, str]]:
    return [], dict(re.findall(r"(CRDTMESH_\w+)=(\S+)", (project / "Containerfile").read_text()))


async def test_a_new_project_with_a_contract_passes_its_tests_and_serves_once_installed(tmp_path: Path) -> None:
    project, prefix = tmp_path / "my-inn", tmp_path / "opt"

    async def python(*arguments: str, folder: Path) -> str:
        return await asyncio.to_thread(
            subprocess.check_output, [sys.executable, "-m", *arguments], cwd=folder, text=True
        )

    await python("crdtmesh", "new", "my-inn", "--contract", folder=tmp_path)
    assert "3 passed" in await python("pytest", folder=project)
    install = ("pip", "install", "--no-deps", "--no-build-isolation", "--no-compile", "--prefix", str(prefix))
    await python(*install, ".", folder=project)
    (package,) = prefix.rglob("my_inn")
    for start in (start_of_unit, start_of_image):
        flags, variables = start(project)
        flags = [flag.replace("/opt/crdtmesh", str(prefix)) for flag in flags]
        variables = {name: value.replace("/opt/crdtmesh", str(prefix)) for name, value in variables.items()}
        variables["PYTHONPATH"] = str(package.parent)
        arguments = ("--discovery", "none", *flags)
        node = LocalNode(
            start.__name__.replace("_", "-"), tmp_path, cluster="new", arguments=arguments, environment=variables
        )
        await node.start()
        try:
            async with aiohttp.ClientSession(f"http://{node.http}") as session:
                for body, status in (({"name": "ada"}, 200), ({"nmae": "bob"}, 400)):
                    async with session.post("/v1/guests", json=body) as response:
                        assert status == response.status
                async with session.get("/v1/guests") as response:
                    assert {"names": ["ada"]} == await response.json()
            await assert_no_warnings([node.log_path], [node.grpc])
        finally:
            await node.stop()


@pytest.mark.parametrize("is_from_git", [False, True])
async def test_an_installed_node_serves_calls_and_pages(installed: Path, tmp_path: Path, is_from_git: bool) -> None:
    installed = install(git_address, tmp_path) if is_from_git else installed
    # This module name exists nowhere else, so a reply proves that the installed packages were used.
    (installed / "crdtmesh" / "examples" / "shops.py").copy(installed / "installed_shops.py")
    node = LocalNode(
        "home",
        tmp_path,
        cluster="installed",
        arguments=("--discovery", "none", "--actors", "installed_shops:system"),
        environment={"PYTHONPATH": str(installed), "PYTHONSAFEPATH": "1"},
    )
    await node.start()
    try:
        async with Client(node.grpc) as client:
            assert 10 == await client.invoke("shops", "stock-apples", "deliver", 10)
        async with aiohttp.ClientSession() as session, session.get(f"http://{node.http}/mesh/ui/") as response:
            assert "<title>" in await response.text()
    finally:
        await node.stop()
