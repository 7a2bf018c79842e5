"""The guides to Go and TypeScript build a service from `crdtmesh new --contract`, which `--host-command` runs."""

import json
import re
import shlex

import aiohttp
import psutil
import pytest

from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.e2e.watch import have_ended
from tests.sdks.toolchains import ROOT, require, run


@pytest.fixture(params=["go", "typescript"])
async def node(request, tmp_path, monkeypatch):
    """Follows a guide until its node runs."""
    require("go" if request.param == "go" else "npm")
    monkeypatch.setenv("CGO_ENABLED", "0")  # as in `run`, whose build cache the host then shares
    monkeypatch.setenv("npm_config_prefer_offline", "true")
    monkeypatch.setenv("npm_config_audit", "false")
    page = (ROOT / f"docs/guides/{request.param}.md").read_text()
    run(*re.search(r"(?m)^crdtmesh new .*", page)[0].split(), folder=tmp_path)
    project = tmp_path / "inn"
    shipped = {path: path.read_text() for path in project.glob("pb/*")}
    edit(project, page)
    build, flags = re.search(r"(.*)\ncrdtmesh up (.*)", page).groups()
    assert re.search(r"ok\s+example.com/inn|pass 2", run("sh", "-c", build, folder=project))
    assert shipped == {path: path.read_text() for path in shipped}, "the template differs from the generated code"
    assert re.search(r"ExecStart=.* --host-command .*/opt/inn/", (project / "deploy/crdtmesh.service").read_text())

    monkeypatch.chdir(project)
    nodes = Nodes(tmp_path)
    try:
        yield await nodes.start("a", *shlex.split(flags))
    finally:
        await nodes.kill()


def edit(project, page):
    for name, text in re.findall(r"(?s)Save this as `(\S+)`:\n\n```\w+\n(.*?)```", page):
        (project / name).write_text(text)
    name, added, old, new = re.search(r"In `(\S+)`, (?:add `(.*?)`, and )?replace `(.*?)` with `(.*?)`", page).groups(
        ""
    )
    (project / name).write_text(f"{added}\n{(project / name).read_text().replace(old, new)}")


async def call(node, method, path, **body):
    """Returns the responses of a request, or its status if it fails."""
    async with aiohttp.request(method, f"http://{node.http}{path}", json=body or None) as response:
        return [json.loads(line) async for line in response.content] if response.ok else response.status


async def running_host(node):
    """Waits until the node is ready, and returns its descendants, with the host last."""

    async def is_ready():
        async with aiohttp.request("GET", f"http://{node.http}/health/ready") as response:
            return response.ok

    assert await eventually(is_ready), node.log_tail()
    return sorted(psutil.Process(node.pid).children(recursive=True), key=lambda process: len(process.parents()))


async def test_service_answers_is_restarted_and_ends_with_its_node(node):
    processes = await running_host(node)
    assert 400 == await call(node, "POST", "/v1/guests", name="")
    for name in ("ada", "bob"):
        assert [{"text": f"Welcome, {name}"}] == await call(node, "POST", "/v1/guests", name=name)
        assert [{"room": "7", "guestName": name}] == await call(node, "POST", "/v1/rooms/7", guestName=name)
    assert [{}] == await call(node, "DELETE", "/v1/guests/bob")
    assert [{"names": ["ada"]}] == await call(node, "GET", "/v1/guests")

    processes[-1].kill()
    assert await eventually(lambda: have_ended(processes))
    processes = await running_host(node)
    assert 409 == await call(node, "POST", "/v1/rooms/7", guestName="cy")

    await node.kill()
    assert await eventually(lambda: have_ended(processes))
    await node.start()
    processes = await running_host(node)
    assert [{"guestName": "ada"}, {"guestName": "bob"}] == await call(node, "GET", "/v1/rooms/7")

    assert 0 == await node.stop()
    assert await have_ended(processes)
    assert "host.killed" not in node.log_path.read_text()
