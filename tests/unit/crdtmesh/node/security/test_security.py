"""Which files secure a node, and which starts are refused."""

import asyncio
import contextlib
import json
import os
import resource
import secrets
import socket
import ssl
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from click.testing import CliRunner

from crdtmesh.cli.main import cli
from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.identity.authority import fingerprint, new_request
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.invitations import InvitationBook, Token
from crdtmesh.identity.joining import redeem
from crdtmesh.identity.keys import parse_keys
from crdtmesh.node.security import security
from crdtmesh.node.security.expiry import EXPIRY_WARNING_DAYS
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.node.views import own_ports
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore

EXPOSED = "192.0.2.1"


class Machine:
    """An identity folder, and nodes that use it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "identity"

    def run(self, line: str) -> None:
        ran = CliRunner().invoke(cli, [*line.split(), "--identity-dir", str(self.folder)])
        assert 0 == ran.exit_code, ran.output

    def node(self, **settings: Any) -> NodeSecurity:
        return NodeSecurity(NodeConfig(**{"name": "kitchen", "identity_dir": self.folder, "join_port": 0, **settings}))

    def whole(self) -> NodeSecurity:
        self.run("certs init")
        self.run("certs issue kitchen")
        return self.node(bind=EXPOSED)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def _commands(error: ConfigError) -> list[str]:
    return [line.strip() for line in str(error).splitlines() if line.startswith("  crdtmesh ")]


def test_exposed_node_without_an_identity_is_shown_two_commands_that_create_one(machine: Machine) -> None:
    with pytest.raises(ConfigError, match="beyond loopback") as refused:
        machine.node(bind=EXPOSED)
    commands = _commands(refused.value)
    assert 2 == len(commands)
    assert "--insecure" in str(refused.value)
    assert "crdtmesh invite" in str(refused.value)

    for command in commands:
        ran = CliRunner().invoke(cli, command.split()[1:])
        assert 0 == ran.exit_code, ran.output
    found = machine.node(bind=EXPOSED)
    assert found.links is not None
    assert found.keyring is not None


@pytest.mark.parametrize("settings", [{}, {"api_bind": EXPOSED}])
def test_renamed_host_is_shown_its_old_name_before_it_becomes_a_new_node(
    machine: Machine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings: dict[str, str]
) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    store = SqliteStore(
        SqliteOptions(directory=tmp_path / "crdtmesh/kitchen", node="kitchen", cluster="crdtmesh"), lambda *_: None
    )
    store.open()
    store.close()
    machine.whole()
    with pytest.raises(ConfigError, match="if this host was renamed, start the node with --name kitchen:"):
        machine.node(name=NodeConfig().name, bind=EXPOSED, **settings)


@pytest.mark.parametrize(
    ("missing", "commands"),
    [
        ("nodes/kitchen.pem", ["certs issue kitchen"]),
        ("gossip.keys", ["keys generate"]),
        ("authority.pem", ["certs issue kitchen"]),
    ],
)
def test_only_what_is_missing_is_asked_for(machine: Machine, missing: str, commands: list[str]) -> None:
    machine.whole()
    (machine.folder / missing).unlink()

    with pytest.raises(ConfigError) as refused:
        machine.node(bind=EXPOSED)

    assert [f"crdtmesh {line} --identity-dir {machine.folder}" for line in commands] == _commands(refused.value)


def test_insecure_uses_no_file_and_says_so(machine: Machine) -> None:
    machine.whole()
    found = machine.node(bind=EXPOSED, insecure=True)

    assert (None, None, b"") == (found.links, found.keyring, found.secret)
    assert any("--insecure" in warning for warning in found.warnings())


def test_loopback_needs_nothing_and_uses_what_is_there(machine: Machine) -> None:
    bare = machine.node()
    assert (None, None, b"", []) == (bare.links, bare.keyring, bare.secret, bare.warnings())

    machine.run("certs init")
    assert any("certs issue kitchen" in warning for warning in machine.node().warnings())

    machine.run("certs issue kitchen")
    found = machine.node()
    assert found.links is not None
    assert found.keyring is not None
    assert 32 == len(found.secret)
    assert [] == found.warnings()


def test_an_existing_authority_is_used_by_paths(machine: Machine, tmp_path: Path) -> None:
    machine.whole()
    bundle = (machine.folder / "nodes" / "kitchen.pem").read_text()
    key, _, certificate = bundle.partition("-----BEGIN CERTIFICATE-----")
    (tmp_path / "tls.key").write_text(key)
    (tmp_path / "tls.crt").write_text("-----BEGIN CERTIFICATE-----" + certificate)
    found = NodeSecurity(
        NodeConfig(
            name="kitchen",
            bind=EXPOSED,
            identity_dir=tmp_path / "empty",
            authority=machine.folder / "authority.pem",
            certificate=tmp_path / "tls.crt",
            certificate_key=tmp_path / "tls.key",
            gossip_keys=machine.folder / "gossip.keys",
        )
    )

    assert found.links is not None
    assert found.keyring is not None


def test_a_path_that_was_given_has_to_exist(machine: Machine, tmp_path: Path) -> None:
    machine.whole()

    with pytest.raises(IdentityError, match="can't be used"):
        machine.node(certificate=tmp_path / "absent.pem")
    with pytest.raises(IdentityError, match="can't be read"):
        machine.node(gossip_keys=tmp_path / "absent.keys")


@pytest.mark.parametrize("text", ["", "zz", "00"])
def test_corrupt_secret_is_refused(machine: Machine, text: str) -> None:
    machine.whole()
    (machine.folder / "cluster.secret").write_text(text)

    with pytest.raises(IdentityError, match="hexadecimal"):
        machine.node()


def test_different_secret_gives_a_different_mesh_and_placement(machine: Machine) -> None:
    one = machine.whole()
    (machine.folder / "cluster.secret").write_text(secrets.token_hex(32))
    two = machine.node(bind=EXPOSED)

    assert one.placement_key != two.placement_key
    assert one.secret != two.secret


def test_keys_that_were_rotated_in_the_file_are_used_without_a_restart(machine: Machine) -> None:
    node = machine.whole()
    assert node.keyring is not None
    old = node.keyring.keys
    for step, count in (("add", 2), ("use", 2), ("remove", 1)):
        machine.run(f"keys rotate {step}")
        node.reload()
        assert count == len(node.keyring.keys)
        assert tuple(parse_keys((machine.folder / "gossip.keys").read_bytes())) == node.keyring.keys
    assert old != node.keyring.keys


def test_keys_that_an_operator_changed_by_a_query_are_kept(machine: Machine) -> None:
    node = machine.whole()
    assert node.keyring is not None
    node.keyring.install(bytes(32))
    node.keyring.use(bytes(32))
    node.keys_changed()

    assert bytes(32) == parse_keys((machine.folder / "gossip.keys").read_bytes())[0]


def test_running_node_keeps_its_credentials_if_the_files_are_corrupt(machine: Machine) -> None:
    node = machine.whole()
    assert node.keyring is not None
    keys, ends = node.keyring.keys, node.expires_s
    (machine.folder / "gossip.keys").write_text("x")
    (machine.folder / "nodes" / "kitchen.pem").write_text("x")
    node.reload()

    assert keys == node.keyring.keys
    assert ends == node.expires_s


def test_expiring_certificate_is_reported_ahead_and_renewed_in_place(machine: Machine) -> None:
    machine.whole()
    machine.run(f"certs issue kitchen --renew --days {EXPIRY_WARNING_DAYS - 1}")
    node = machine.node(bind=EXPOSED)
    (warning,) = node.warnings()
    assert "certs issue kitchen --renew" in warning
    (late,) = node._credential_warnings(time.time() + EXPIRY_WARNING_DAYS * 86_400)
    assert "ended on" in late
    ends = node.view().certificate_ends_s

    machine.run(f"certs issue kitchen --renew --days {EXPIRY_WARNING_DAYS + 2}")
    node.reload()
    assert [] == node.warnings()
    assert ends < node.view().certificate_ends_s


def test_a_machine_without_the_authoritys_key_is_told_how_it_gets_another_certificate(machine: Machine) -> None:
    machine.whole()
    machine.run(f"certs issue kitchen --renew --days {EXPIRY_WARNING_DAYS - 1}")
    (machine.folder / "authority.key").unlink()
    (warning,) = machine.node(bind=EXPOSED).warnings()
    assert "crdtmesh invite kitchen" in warning
    assert "certs issue" not in warning
    ran = CliRunner().invoke(cli, ["certs", "issue", "kitchen", "--renew", "--identity-dir", str(machine.folder)])
    assert "crdtmesh invite" in ran.output
    with pytest.raises(IdentityError, match="crdtmesh invite hall"):
        machine.node(name="hall", certificate=machine.folder / "nodes/kitchen.pem", bind=EXPOSED)


@pytest.mark.slow
async def test_trust_changes_with_the_authority_and_not_with_a_renewal(machine: Machine, tmp_path: Path) -> None:
    machine.whole()
    node = machine.node()
    changes: list[int] = []
    await node.start(lambda: "127.0.0.1:1", lambda _: False, trust_changed=lambda: changes.append(1))
    machine.run("certs issue kitchen --renew")
    node.reload()
    assert [] == changes

    other = Machine(tmp_path / "other")
    other.whole()
    authority = machine.folder / "authority.pem"
    authority.write_bytes(authority.read_bytes() + (other.folder / "authority.pem").read_bytes())
    node.reload()
    assert [1] == changes
    await node.aclose()


async def test_a_changed_file_is_noticed(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(security, "WATCH_INTERVAL_S", 0.001)
    node = machine.whole()
    before = node.expires_s
    watch = asyncio.create_task(node.watch())
    machine.run("certs issue kitchen --renew --days 40")
    async with asyncio.timeout(10):
        while before == node.expires_s:  # noqa: ASYNC110 - the file system tells nobody
            await asyncio.sleep(0.001)
    watch.cancel()


async def test_a_file_that_changes_while_too_many_are_open_is_read_later(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(security, "WATCH_INTERVAL_S", 0.001)
    node = machine.whole()
    (machine.folder / "policies").mkdir()
    assert node.keyring is not None
    watch = asyncio.create_task(node.watch())
    await asyncio.sleep(0.01)
    machine.run("keys rotate add")
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        await asyncio.sleep(0.05)
        assert 1 == len(node.keyring.keys)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    async with asyncio.timeout(10):
        while len(node.keyring.keys) == 1:  # noqa: ASYNC110 - the file system tells nobody
            await asyncio.sleep(0.001)
    watch.cancel()


def test_a_certificate_open_to_others_is_still_read_but_keys_are_not(machine: Machine) -> None:
    machine.whole()
    os.chmod(machine.folder / "gossip.keys", 0o644)

    with pytest.raises(IdentityError, match="chmod 600"):
        machine.node()


async def test_own_ports_include_the_invitation_port_once_it_is_open(machine: Machine) -> None:
    machine.whole()
    secured = machine.node()
    node = SimpleNamespace(gossip_address="a:1", link_address="a:2", grpc_address="a:3", http_address="a:4")
    assert {1, 2, 3, 4} == own_ports(node, secured.listeners)
    await secured.start(lambda: "[::1]:1", lambda _: False, trust_changed=lambda: None)
    try:
        assert {1, 2, 3, 4, secured._join_port} == own_ports(node, secured.listeners)
    finally:
        await secured.aclose()


async def test_invited_machine_gets_the_files_that_the_settings_name(machine: Machine, tmp_path: Path) -> None:
    machine.whole()
    other = Machine(tmp_path / "other")
    other.run("keys generate")
    keys, authority = other.folder / "gossip.keys", (machine.folder / "authority.pem").rename(tmp_path / "ca.pem")
    node = machine.node(gossip_keys=keys, authority=authority)
    await node.start(lambda: "127.0.0.1:1", lambda _: False, trust_changed=lambda: None)
    ends_s = int(time.time()) + 60
    book = InvitationBook(machine.folder / "invitations.json")
    book.add(number=bytes(8), secret=bytes(16), uses=1, expires_s=ends_s, name="", now_s=time.time())
    token = Token(
        address=node.listeners[0].removeprefix("join "),
        fingerprint=fingerprint(authority.read_bytes()),
        cluster="crdtmesh",
        id=bytes(8).hex(),
        secret=bytes(16).hex(),
        expires_s=ends_s,
    )
    try:
        granted = await redeem(token, "hall", new_request("hall"))
    finally:
        await node.aclose()

    assert (keys.read_bytes(), authority.read_bytes()) == (granted.gossip_keys, granted.authority)


@pytest.mark.slow
async def test_saving_gossip_keys_does_not_hide_a_change_of_another_file(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(security, "WATCH_INTERVAL_S", 0.001)
    machine.whole()
    machine.run("tokens issue till --role client")
    node = machine.node(api_bind=EXPOSED)
    machine.run("tokens revoke till")
    node.keys_changed()
    watch = asyncio.create_task(node.watch())
    async with asyncio.timeout(3):
        while node.endpoints._tokens:  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.001)
    watch.cancel()


def test_token_file_with_a_list_for_a_hash_is_not_reloaded(machine: Machine, caplog: pytest.LogCaptureFixture) -> None:
    machine.whole()
    machine.run("tokens issue till --role client")
    node, file = machine.node(api_bind=EXPOSED), machine.folder / "tokens.json"
    (entry,) = json.loads(file.read_bytes())
    file.write_text(json.dumps([{**entry, "hash": [entry["hash"]]}]))
    node.reload()

    assert "identity.not_reloaded" in caplog.text
    assert ["till"] == [each.name for each in node.endpoints._tokens.values()]


def _http_certificate(server: ssl.SSLContext) -> str:
    """Returns the fingerprint of the certificate that a server presents in an in-memory handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    here, there = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = context.wrap_bio(here, there), server.wrap_bio(there, here, server_side=True)
    for end in ends * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return fingerprint(ssl.DER_cert_to_PEM_cert(ends[0].getpeercert(binary_form=True)).encode())


def _grpc_certificate(port: int) -> str:
    """Returns the fingerprint of the certificate that a gRPC server on loopback presents."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    with context.wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=10)) as connection:
        return fingerprint(ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True)).encode())


@pytest.mark.slow
async def test_endpoints_keep_their_certificate_until_a_valid_one_replaces_it(machine: Machine, tmp_path: Path) -> None:
    machine.whole()
    other = Machine(tmp_path / "other")
    other.whole()
    node, own = machine.node(api_bind=EXPOSED), machine.folder / "nodes/kitchen.pem"
    server = grpc.aio.server()
    port = server.add_secure_port("127.0.0.1:0", node.endpoints.grpc_credentials())
    await server.start()

    async def presented() -> set[str]:
        of_grpc = await asyncio.to_thread(_grpc_certificate, port)
        return {of_grpc, _http_certificate(node.endpoints.http_context)}

    try:
        first = fingerprint(own.read_bytes())
        own.write_bytes((other.folder / "nodes/kitchen.pem").read_bytes())
        node.reload()
        assert {first} == await presented()

        machine.run("certs issue kitchen --renew")
        node.reload()
        assert {fingerprint(own.read_bytes())} == await presented()
    finally:
        await server.stop(None)


def test_expiry_of_tokens_and_of_the_authority_is_reported_ahead(machine: Machine) -> None:
    machine.whole()
    machine.run("tokens issue scanner --role client --days 20")
    machine.run("tokens issue till --role client")
    node = machine.node()

    (warning,) = node.warnings()
    assert "scanner" in warning
    assert "till" not in warning
    *_, last = node._credential_warnings(time.time() + 3_570 * 86_400)
    assert "the authority's certificate ends" in last
