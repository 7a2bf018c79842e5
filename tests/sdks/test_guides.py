"""The guides to Go and TypeScript build a service from `crdtmesh new --contract`, which `--host-command` runs."""

import base64
import json
import re
import shlex

import aiohttp
import psutil
import pytest

from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.e2e.watch import have_ended
from tests.node_warnings import assert_no_warnings
from tests.sdks.generated_schemas import check_schemas
from tests.sdks.toolchains import ROOT, require, run


@pytest.fixture(params=["go", "typescript"])
def page(request):
    require("go" if request.param == "go" else "npm")
    return (ROOT / f"docs/guides/{request.param}.md").read_text()


@pytest.fixture
async def node(page, tmp_path, monkeypatch):
    """Follows a guide until its node runs."""
    monkeypatch.setenv("CGO_ENABLED", "0")  # as in `run`, whose build cache the host then shares
    monkeypatch.setenv("npm_config_prefer_offline", "true")
    monkeypatch.setenv("npm_config_audit", "false")
    run(*re.search(r"(?m)^crdtmesh new .*", page)[0].split(), folder=tmp_path)
    project = tmp_path / "inn"
    shipped = {path: path.read_text() for path in project.glob("**/pb/**/*.*")}
    edit(project, page.partition("## Change it")[0])
    build, flags = re.search(r"(.*)\ncrdtmesh up (.*)", page).groups()
    assert re.search(r"ok\s+example.com/inn|pass 2", run("sh", "-c", build, folder=project))
    for path, text in shipped.items():
        if path.name == "crdtmesh-contract.ts":  # it now has the descriptors of the guide's file too
            assert descriptors_in(text) in descriptors_in(path.read_text())
        else:
            assert text == path.read_text(), "the template differs from the generated code"
    assert re.search(r"ExecStart=.* --host-command .*/opt/inn/", (project / "deploy/crdtmesh.service").read_text())

    monkeypatch.chdir(project)
    nodes = Nodes(tmp_path)
    try:
        yield await nodes.start("a", *shlex.split(flags))
    finally:
        await nodes.kill()


def descriptors_in(text):
    return base64.b64decode(re.search(r'contract\("(.*)"', text)[1])


def edit(project, page):
    for name, text in re.findall(r"(?s)(?:Save this as|Create) `(\S+)`:\n\n```\w+\n(.*?)```", page):
        (project / name).write_text(text)
    name, added, old, new = re.search(r"In `(\S+)`, (?:add `(.*?)`, and )?replace `(.*?)` with `(.*?)`", page).groups(
        ""
    )
    (project / name).write_text(f"{added}\n{(project / name).read_text().replace(old, new)}")
    for name, before, text in re.findall(r"(?s)add this to `(\S+)` before `(.*?)`:\n\n```\w+\n(.*?)```", page):
        (project / name).write_text((project / name).read_text().replace(before, text + before))


async def release_again(node, project, page):
    """Follows the rest of a guide: a new field, a call of another service, a unit test, a new SDK and a reload."""
    change, upgrade = page.partition("## Change it")[2].split("## Upgrade the SDK")
    edit(project, change)
    for script in (re.search(r"Run `(.*?)`", change)[1], upgrade.split("```")[1]):
        assert re.search(r"ok\s+example.com/inn|pass 3", run("sh", "-ec", script, folder=project))
    processes = await running_host(node)
    psutil.Process(int(re.findall(r"host\.started.*?pid\D+(\d+)", node.log_path.read_text())[-1])).terminate()
    assert await eventually(lambda: have_ended(processes))
    await running_host(node)

    async def has_new_contract():
        return 400 == await call(node, "GET", "/v1/rooms/8?cents=many")

    assert await eventually(has_new_contract)
    booking = {"room": "8", "guestName": "cy", "cents": "950"}
    assert [booking] == await call(node, "POST", "/v1/rooms/8", **booking)
    assert [{"names": ["ada", "cy"]}] == await call(node, "GET", "/v1/guests")
    assert 500 == await call(node, "POST", "/v1/rooms/8", guestName="")  # the nested call's status is not caught


def check_typescript_mistakes(project):
    for name, right, wrong in (
        ("actors", "{ text:", "{ txet:"),
        ("rooms", "return booking", "throw booking.cents * 2"),
    ):
        path = project / f"src/{name}.ts"
        path.write_text(path.read_text().replace(right, wrong))
    errors = run("sh", "-c", "! npx tsc --noEmit", folder=project)
    assert "'txet' does not exist" in errors
    assert "arithmetic operation" in errors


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


@pytest.mark.long
async def test_service_answers_is_restarted_is_changed_and_ends_with_its_node(node, page, tmp_path):
    processes = await running_host(node)
    assert 400 == await call(node, "POST", "/v1/guests", name="")
    for name in ("ada", "bob"):
        assert [{"text": f"Welcome, {name}"}] == await call(node, "POST", "/v1/guests", name=name)
        assert [{"room": "7", "guestName": name}] == await call(node, "POST", "/v1/rooms/7", guestName=name)
    assert [{}] == await call(node, "DELETE", "/v1/guests/bob")
    assert [{"names": ["ada"]}] == await call(node, "GET", "/v1/guests")
    await assert_no_warnings([node.log_path], [node.grpc])

    processes[-1].kill()
    assert await eventually(lambda: have_ended(processes))
    processes = await running_host(node)
    assert 409 == await call(node, "POST", "/v1/rooms/7", guestName="cy")

    await node.kill()
    assert await eventually(lambda: have_ended(processes))
    await node.start()
    processes = await running_host(node)
    assert [{"guestName": "ada"}, {"guestName": "bob"}] == await call(node, "GET", "/v1/rooms/7")

    await release_again(node, tmp_path / "inn", page)
    processes = await running_host(node)
    if "```ts" in page:
        check_schemas(tmp_path / "inn")
        check_typescript_mistakes(tmp_path / "inn")

    assert 0 == await node.stop()
    assert await have_ended(processes)
    assert "host.killed" not in node.log_path.read_text()
