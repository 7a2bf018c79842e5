import datetime as dt
import os
import subprocess
import sys
from pathlib import Path

import pytest

from crdtmesh.identity.authority import Authority

HEAVY = (
    "click",
    "grpc",
    "google.protobuf",
    "aiohttp",
    "zeroconf",
    "cryptography",
    "crdtmesh.config",
    "prometheus_client",
    "asyncio",
    "sqlite3",
)


def test_help_imports_nothing_heavy() -> None:
    ran = subprocess.run(
        [sys.executable, "-X", "importtime", "-m", "crdtmesh.cli", "--help"], capture_output=True, text=True, check=True
    )
    imported = {line.rpartition("|")[2].strip() for line in ran.stderr.splitlines() if line.startswith("import time:")}

    assert "crdtmesh.cli.overview" in imported
    assert set() == {name for name in HEAVY if name in imported}


def test_the_package_imports_nothing_but_its_version() -> None:
    code = "import sys; before = {*sys.modules}; import crdtmesh; print(*sorted({*sys.modules} - before))"
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)

    assert ["__future__", "crdtmesh", "crdtmesh.version"] == ran.stdout.split()


@pytest.mark.long
@pytest.mark.slow
def test_a_node_does_not_read_what_clients_trust_while_it_is_loaded(tmp_path: Path) -> None:
    trusted = tmp_path / "trusted.pem"
    trusted.write_bytes(Authority.new("somebody", now=dt.datetime.now(dt.UTC)).certificate)
    code = """
import ssl
from crdtmesh.cli.node.up import load_node
load_node()
from aiohttp import connector
print(*(len(context.get_ca_certs()) for context in (connector._SSL_CONTEXT_VERIFIED, ssl.create_default_context())))
"""
    variables = {**os.environ, "SSL_CERT_FILE": str(trusted), "SSL_CERT_DIR": str(tmp_path)}
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, env=variables)

    assert "0 1\n" == ran.stdout


@pytest.mark.slow
def test_an_unknown_command_names_the_nearest() -> None:
    ran = subprocess.run([sys.executable, "-m", "crdtmesh.cli", "membres"], capture_output=True, text=True, check=False)

    assert 2 == ran.returncode
    assert "did you mean 'members'" in ran.stderr


@pytest.mark.slow
def test_an_unknown_option_names_the_nearest() -> None:
    ran = subprocess.run(
        [sys.executable, "-m", "crdtmesh.cli", "config", "show", "--grpc-prot", "1"],
        capture_output=True,
        text=True,
        check=False,
    )

    assert 2 == ran.returncode
    assert "--grpc-port" in ran.stderr
