"""Runs the container image's command as PID 1 of a namespace, with the settings from the Containerfile.

`python -m tests.image` tests the real image if podman is installed.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from tests.e2e.deployment.container_helpers import ROOT, instruction, settings
from tests.e2e.spawn_operator import VARIABLES

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(not shutil.which("tini") or not shutil.which("unshare"), reason="needs tini and unshare"),
]


IS_ROOT: Final = os.geteuid() == 0
# A separate network namespace with one address, like a pod's.
OWN_NETWORK: Final = (
    "ip link set lo up && ip link add eth0 type veth peer name wire && ip address add {} dev eth0"
    " && ip link set wire up && ip link set eth0 up"
)
IPV4, IPV6 = "10.9.0.2/24", "fd09::2/64 nodad"


class Container:
    """A PID namespace whose first process is the image's entry point.

    Args:
        volume: replaces `/data`.
        command: replaces CMD.
        variables: added to the image's variables.
        target: the Containerfile target.
        address: its address in a new network namespace, or empty to share this machine's network.

    Attributes:
        environment: the complete environment.
        log: its standard error.
        outer: the process that exits when the container ends.
    """

    def __init__(
        self,
        volume: Path,
        command: Sequence[str] = (),
        *,
        variables: Mapping[str, str],
        target: str = "node",
        address: str = "",
    ) -> None:
        volume.mkdir(exist_ok=True)
        self.environment = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(volume),
            **{name: value.replace("/data", str(volume)) for name, value in settings(target).items()},
            **variables,
        }
        self._volume = volume
        self.log = volume / "log"
        self._enter = [*([] if IS_ROOT else ["--user", "--preserve-credentials"]), *["--net"] * bool(address), "--pid"]
        own = ["unshare", *([] if IS_ROOT else ["--user", "--map-root-user"]), *["--net"] * bool(address)]
        own += ["--pid", "--fork", "--mount-proc", "--kill-child"]
        own += ["sh", "-c", f'{OWN_NETWORK.format(address)} && exec "$@"', "sh"] if address else []
        words = [*own, *instruction("ENTRYPOINT"), *(command or instruction("CMD"))]
        with self.log.open("ab") as log:
            self.outer = subprocess.Popen(
                words, env=self.environment, cwd=volume, stdout=subprocess.PIPE, stderr=log, text=True
            )

    def ready(self) -> tuple[Any, list[str]]:
        """Waits until the node is ready, and returns its ready message and the lines before it."""
        assert self.outer.stdout is not None
        printed = [self.outer.stdout.readline()]
        while printed[-1] and not printed[-1].startswith('{"event": "ready"'):
            printed.append(self.outer.stdout.readline())
        return json.loads(printed[-1]), printed[:-1]

    @property
    def process_1(self) -> int:
        """The container's PID 1, as seen from outside the namespace."""
        (found,) = children_of(self.outer.pid)
        return found

    def run(self, *command: str, cwd: Path | None = None) -> str:
        """Runs a command in the container and returns its output. The command must succeed."""
        enter = ["nsenter", "--target", str(self.process_1), *self._enter, *command]
        done = subprocess.run(
            enter, env=self.environment, cwd=cwd or self._volume, stdout=subprocess.PIPE, text=True, check=True
        )
        return done.stdout


@contextmanager
def container(volume: Path, *command: str, **options: Any) -> Iterator[Container]:
    """Runs a container for the duration of a `with` block."""
    made = Container(volume, command, **options)
    try:
        yield made
    finally:
        made.outer.kill()
        made.outer.__exit__(None, None, None)


def children_of(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


# Settings that let the node run next to other nodes on this machine.
BESIDE: Final = {
    "CRDTMESH_BIND": "127.0.0.1",
    "CRDTMESH_DISCOVERY": "none",
    **{f"CRDTMESH_{port}_PORT": "0" for port in ("GOSSIP", "LINK", "GRPC", "HTTP", "JOIN")},
}
UP: Final = ("up", "--format", "json")


@pytest.fixture
def folder() -> Iterator[Path]:
    """A folder with a short path, because a volume contains sockets and a socket path has at most 107 bytes."""
    with tempfile.TemporaryDirectory() as path:
        yield Path(path)


def test_container_creates_its_identity_once_and_behaves_as_pid_1(folder: Path) -> None:
    with container(folder, *UP, variables=BESIDE) as first:
        ready, printed = first.ready()

        (line,) = [line for line in printed if "CRDTMESH_TOKEN=" in line]
        line = line.replace("=authority.pem", f"={folder}/identity/authority.pem")
        line = line.replace("9980", ready["grpc"].rpartition(":")[2])
        search = {"PATH": f"{Path(sys.executable).parent}:/bin"}
        shown = subprocess.run(line, shell=True, env=search, stdout=subprocess.PIPE, text=True, check=True).stdout
        assert shown.startswith(f"node {ready['name']} of cluster crdtmesh")

        process_1 = first.process_1
        if IS_ROOT:
            first.run("sh", "-c", "(true &)")
            while len(children_of(process_1)) > 1:  # until the child is reaped
                time.sleep(0.05)
        os.kill(process_1, signal.SIGTERM)
        assert 0 == first.outer.wait()

    assert f'name = "{ready["name"]}"\n' == (folder / "crdtmesh.toml").read_text()
    with container(folder, "up", "--help", variables=BESIDE) as again:
        assert again.outer.communicate()[0].startswith("Usage: crdtmesh up")  # and nothing was made before it


def test_a_first_start_that_fails_leaves_the_name_to_the_next_one(folder: Path) -> None:
    with container(folder, *UP, variables={**BESIDE, "CRDTMESH_DISCOVERY": "nome"}) as first:
        assert 0 != first.outer.wait()
    assert not (folder / "crdtmesh.toml").exists()


def test_joined_volume_keeps_its_node_identity_in_later_containers(folder: Path) -> None:
    with container(folder / "first", *UP, variables={**BESIDE, "CRDTMESH_NAME": "first"}) as first:
        first.ready()
        token = first.run("crdtmesh", "invite").split()[-1]
        with container(folder / "second", "join", token, "--name", "second", variables=BESIDE) as joining:
            assert joining.outer.communicate()[0].startswith("this machine is node second of cluster crdtmesh; start")
            assert 0 == joining.outer.returncode
        with container(folder / "second", *UP, variables=BESIDE) as second:
            ready, printed = second.ready()
            assert "second" == ready["name"]
            assert any("CRDTMESH_TOKEN=" in line for line in printed)
            while "first" not in str(second.run("crdtmesh", "members", "--format", "json")):
                time.sleep(0.1)


@pytest.mark.parametrize("address", [IPV4, IPV6])
def test_a_container_is_reached_at_the_address_that_it_has(folder: Path, address: str) -> None:
    host = address.partition("/")[0]
    with container(folder, *UP, variables={"CRDTMESH_DISCOVERY": "none"}, address=address) as pod:
        pod.ready()
        (member,) = json.loads(pod.run("crdtmesh", "members", "--format", "json"))["members"]
        probe = f"import socket; [socket.create_connection(({host!r}, port)).close() for port in (7947, 9001, 9980)]"
        pod.run("python", "-c", probe)

        assert host in member["address"]


def test_spawns_operator_can_start_it_in_place_of_its_proxy(folder: Path) -> None:
    shared = folder / "shared"  # shared by the containers of a pod
    shared.mkdir()
    # This pod has no database; tests/stores has the variables that select one.
    given = {**VARIABLES, "PROXY_DATABASE_TYPE": "native", "PROXY_GRPC_INCLUDE_PROTOS_PATH": str(shared / "protos")}
    with container(folder / "data", *UP, variables=given, target="spawn", address=IPV4) as pod:
        ready, _ = pod.ready()
        assert "[::]:9001" == ready["http"]
        # The conformance suite acts as the application and as its callers, in the dialect of each released SDK.
        suite = ["python", "-m", "tests.conformance", "--address", "127.0.0.1:9001", "--only", "a call with this SDK"]
        assert "6 of 6 cases passed\n" == pod.run(*suite, cwd=ROOT)

        (shared / "protos" / "shop.proto").write_text('syntax = "proto3"; service Shop {}')
        while "contract.reloaded" not in pod.log.read_text():
            time.sleep(0.1)
