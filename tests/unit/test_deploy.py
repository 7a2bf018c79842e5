"""The files in `deploy/` are consistent with each other, and use only settings that the node knows."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from crdtmesh.config.sources import load
from crdtmesh.identity.files import IdentityFolder, read_secret, write_secret

yaml = pytest.importorskip("yaml")
kubernetes_validate = pytest.importorskip("kubernetes_validate")

DEPLOY = Path(__file__).parents[2] / "deploy"


MANIFESTS = ["one-node.yaml", "cluster.yaml"]


@pytest.mark.parametrize("version", ["1.35", "1.36", "1.37"])
@pytest.mark.parametrize("name", MANIFESTS)
def test_a_manifest_follows_the_schemas_of_kubernetes(name: str, version: str) -> None:
    for each in yaml.safe_load_all((DEPLOY / "kubernetes" / name).read_text()):
        kubernetes_validate.validate(each, version, strict=True)


@pytest.mark.parametrize("name", MANIFESTS)
def test_the_nodes_of_a_manifest_are_found_by_its_services_and_understand_their_settings(name: str) -> None:
    objects: list[dict[str, Any]] = list(yaml.safe_load_all((DEPLOY / "kubernetes" / name).read_text()))
    (nodes,) = [each for each in objects if each["kind"] in {"Deployment", "StatefulSet"}]
    pod = nodes["spec"]["template"]
    (container,) = pod["spec"]["containers"]
    ports = {port["containerPort"] for port in container["ports"]}

    assert pod["metadata"]["labels"] == nodes["spec"]["selector"]["matchLabels"]
    for service in (each["spec"] for each in objects if each["kind"] == "Service"):
        assert pod["metadata"]["labels"] == service["selector"]
        assert {port["port"] for port in service["ports"]} <= ports

    given = {variable["name"]: variable.get("value", "10.0.0.1") for variable in container["env"]}
    config = load(environment=given)
    assert {config.grpc_port, config.http_port} <= ports
    if nodes["kind"] == "StatefulSet":
        (scaler,) = [each["spec"] for each in objects if each["kind"] == "HorizontalPodAutoscaler"]
        assert scaler["minReplicas"] == config.expected_nodes == int(given["POD_VOTERS"])
        assert nodes["metadata"]["name"] == scaler["scaleTargetRef"]["name"]
        assert (f"{nodes['spec']['serviceName']}:{config.gossip_port}",) == config.join
        assert {"defaultMode": 0o440, "secretName": "crdtmesh"} == pod["spec"]["volumes"][0]["secret"]


def test_the_image_has_settings_that_the_node_understands() -> None:
    text = (DEPLOY / "Containerfile").read_text()
    given = dict(re.findall(r"(CRDTMESH_(?!COMPILE)[A-Z_]+)=(\S+)", text))

    # This is the target for Spawn's operator; the default target ends before that line.
    assert load(environment=given).insecure
    assert text.index("FROM common AS spawn") < text.index("CRDTMESH_INSECURE") < text.index("FROM common AS node")


@pytest.mark.parametrize(
    ("name", "voters", "command", "expected"),
    [
        ("crdtmesh-2", "3", "up", "up true"),
        ("crdtmesh-3", "3", "up", "up false"),
        ("crdtmesh-10", "3", "leave", "leave false"),
        ("crdtmesh-2", "3", "leave", ""),  # the pod will come back
        ("web", "3", "up", "goes by the number of a pod, such as crdtmesh-3; got the name 'web'"),
        ("", "3", "up", "up false"),  # the host name is the pod's name
        ("crdtmesh-2", "three", "up", "the number of pods that vote, such as 3; got 'three'"),
        ("crdtmesh-2", "0", "up", "got '0'"),
    ],
)
def test_the_first_pods_vote_and_the_others_leave_before_they_end(
    tmp_path: Path, name: str, voters: str, command: str, expected: str
) -> None:
    for program, line in (("crdtmesh", 'echo "$1 ${CRDTMESH_VOTES:-true}"'), ("hostname", "echo crdtmesh-4")):
        (tmp_path / program).write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / program).chmod(0o755)
    (tmp_path / "crdtmesh.toml").write_text('name = "of an earlier start"')
    given = {"CRDTMESH_NAME": name, "POD_VOTERS": voters, "CRDTMESH_INSECURE": "true", "CRDTMESH_BIND": "127.0.0.1"}
    ran = subprocess.run(
        [DEPLOY / "container" / "start", command],
        env={"PATH": f"{tmp_path}:{os.environ['PATH']}", **given},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert expected in ran.stdout + ran.stderr
    assert (expected != "") is bool(ran.stdout + ran.stderr)


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
def test_systemd_understands_the_unit_and_finds_it_well_confined(tmp_path: Path) -> None:
    unit = tmp_path / "crdtmesh.service"
    text = (DEPLOY / "systemd" / unit.name).read_text()
    unit.write_text(text.replace("/opt/crdtmesh/bin/crdtmesh", sys.executable))

    verified = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True, check=False)
    assert "" == verified.stderr
    # The threshold is on a scale of 100. `systemd-analyze security` rates up to 20 as "OK".
    subprocess.run(["systemd-analyze", "security", "--offline=true", "--threshold=20", unit], check=True)


@pytest.mark.parametrize("name", MANIFESTS)
def test_a_mount_does_not_open_the_files_of_a_volume_to_the_group_again(name: str) -> None:
    objects = yaml.safe_load_all((DEPLOY / "kubernetes" / name).read_text())
    (nodes,) = [each for each in objects if each["kind"] in {"Deployment", "StatefulSet"}]

    assert "OnRootMismatch" == nodes["spec"]["template"]["spec"]["securityContext"]["fsGroupChangePolicy"]


def test_the_start_script_closes_keys_that_a_mount_has_opened_to_the_group(tmp_path: Path) -> None:
    (tmp_path / "crdtmesh").write_text("#!/bin/sh\n")
    (tmp_path / "crdtmesh").chmod(0o755)
    identity = IdentityFolder(tmp_path / "identity")
    write_secret(identity.certificate("a"), b"key")
    for path in (identity.path, *identity.path.rglob("*")):  # as the kubelet does for `fsGroup`
        path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
    given = {"CRDTMESH_IDENTITY_DIR": str(identity.path), "CRDTMESH_NAME": "a", "CRDTMESH_BIND": "127.0.0.1"}

    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", **given}
    subprocess.run([DEPLOY / "container" / "start", "up"], env=environment, cwd=tmp_path, check=True)

    assert b"key" == read_secret(identity.certificate("a"))


def test_unit_outlives_a_killed_host_and_stops_before_its_tunnel_and_database() -> None:
    lines = (DEPLOY / "systemd/crdtmesh.service").read_text().splitlines()
    after = {unit for line in lines if line.startswith("After=") for unit in line.removeprefix("After=").split()}

    assert "OOMPolicy=continue" in lines
    assert {"wg-quick@sites.service", "postgresql.service", "mariadb.service"} <= after
