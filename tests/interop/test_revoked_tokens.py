"""A token's revocation in a cluster that is being upgraded, on real nodes with separate identity folders."""

import shutil

import pytest

from crdtmesh.sdk import Client, ConnectionLost, Forbidden
from tests.e2e.cli import crdtmesh, eventually
from tests.interop.released import PREVIOUS, has_release
from tests.interop.versions import CURRENT, Versions

pytestmark = pytest.mark.skipif(not has_release(), reason="needs the git history")


@pytest.fixture
async def mesh(tmp_path, tmp_path_factory):
    made = Versions(tmp_path, tmp_path_factory.mktemp("releases"))
    yield made
    await made.kill()


async def test_previous_release_stores_a_revocation_and_obeys_it_after_its_upgrade(mesh, tmp_path, monkeypatch):
    folders = {name: tmp_path / f"identity-{name}" for name in "ab"}

    async def admin(line, endpoint=""):
        options = ("--identity-dir", str(folders["a"]), "--cluster", "versions", "--format", "json")
        ran = await crdtmesh(*line.split(), *options, endpoint=endpoint)
        assert 0 == ran.code, ran.err
        return ran.json()

    async def start(name, release, **options):  # only an exposed address asks for tokens
        await mesh.start(name, release, "--identity-dir", str(folders[name]), "--api-bind", "0.0.0.0", **options)

    async def accepts(name):
        with monkeypatch.context() as patch:
            patch.setenv("CRDTMESH_AUTHORITY", str(folders[name] / "authority.pem"))
            patch.setenv("CRDTMESH_TOKEN", token)
            async with Client(f"tls:127.0.0.1:{mesh.nodes[name].grpc.rpartition(':')[2]}") as client:
                try:
                    await client.status()
                except Forbidden:
                    return False
        return True

    async def are_linked():
        async with Client(f"unix:{mesh.nodes['a'].socket}") as client:
            return [True, True] == [member.is_linked for member in await client.members()]

    async def is_refused():
        try:
            return not await accepts("a")
        except ConnectionLost:  # the revocation has ended a connection that was already open
            return False

    for line in ("certs init", "certs issue a", "certs issue b"):
        await admin(line)
    token = (await admin("tokens issue till --role client"))["token"]
    shutil.copytree(folders["a"], folders["b"])
    await start("b", PREVIOUS)
    await start("a", CURRENT)
    assert await eventually(are_linked)
    assert [True, True] == [await accepts(name) for name in "ab"]

    revoked = await admin("tokens revoke till", f"unix:{mesh.nodes['a'].socket}")

    assert {"revoked": "till", "absent": [], "older": ["b"]} == revoked
    assert await eventually(is_refused)
    await start("a", CURRENT)  # a start publishes the revocation, and an orderly stop hands it over
    assert await eventually(are_linked)
    assert await accepts("b")
    await start("a", PREVIOUS)
    assert not await accepts("a")
    await mesh.stop("a")
    await start("b", CURRENT, join=())
    assert not await accepts("b")
