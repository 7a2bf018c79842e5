"""The recipes for frameworks in docs/guides/recipes.md run as written, and share the node that the first starts."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from crdtmesh.trial.local_node import free_ports
from tests.e2e.deployment.embedded_helpers import pid_of

pytest.importorskip("fastapi")
pytest.importorskip("uvicorn")
pytest.importorskip("django")

PAGE = (Path(__file__).parents[3] / "docs" / "guides/recipes.md").read_text().split("\n## Frameworks and scripts\n")[1]
SAVED = dict(re.findall(r"Save this as `(\w+\.py)`.*?```python\n(.*?)```", PAGE, re.DOTALL))
(DJANGO,) = re.findall(r"^python (-m django .*)$", PAGE, re.MULTILINE)
(NOTEBOOK,) = re.findall(r"## Jupyter.*?```python\n(.*?)```", PAGE, re.DOTALL)

WORKERS = 4


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A folder with the recipes and their data. Their node is stopped after the test."""
    for name, text in SAVED.items():
        (tmp_path / name).write_text(text)
    for name in [name for name in os.environ if name.startswith("CRDTMESH_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    if (node := pid_of(tmp_path / "crdtmesh" / "shop")) is not None:
        os.kill(node, signal.SIGTERM)


def run(program: str) -> str:
    return subprocess.run([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True, check=True).stdout


def visit() -> str:
    """Serves the Django recipe with the documented command, and returns the view's response."""
    (port,) = free_ports(1)
    command = [sys.executable, *DJANGO.split(), "--noreload", str(port)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as server:
        try:
            while server.poll() is None:
                with contextlib.suppress(urllib.error.URLError):  # it doesn't listen yet
                    return answer_of(f"http://127.0.0.1:{port}/home")
                time.sleep(0.1)
            raise AssertionError(f"{command} has ended")
        finally:
            server.terminate()


def post(address: str) -> str:
    return answer_of(urllib.request.Request(address, method="POST"))


def answer_of(request: urllib.request.Request | str) -> str:
    with urllib.request.urlopen(request) as response:
        return str(response.read().decode())


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_four_workers_share_a_node_and_survive_its_death(project: Path) -> None:
    (port,) = free_ports(1)
    address = f"http://127.0.0.1:{port}/items"
    command = [sys.executable, "-m", "uvicorn", "shop:app", "--workers", str(WORKERS), "--port", str(port)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        try:
            assert server.stderr is not None
            workers, ready = [], 0
            while ready < WORKERS:
                line = server.stderr.readline()
                assert line, "uvicorn has ended"
                workers += re.findall(r"Started server process \[(\d+)\]", line)
                ready += "startup complete" in line
            while server.poll() is None and not is_listening(port):  # uvicorn logs that line before it listens
                time.sleep(0.01)
            assert '["bread"]' == post(f"{address}/bread")
            with urllib.request.urlopen(address) as screen:
                assert b'data: ["bread"]\n' == screen.readline()
                post(f"{address}/milk")
                assert [b"\n", b'data: ["bread", "milk"]\n'] == [screen.readline(), screen.readline()]

            os.kill(int(workers[0]), signal.SIGKILL)
            assert '["bread","eggs","milk"]' == post(f"{address}/eggs")
            node = pid_of(project / "crdtmesh" / "shop")
            assert node is not None
            os.kill(node, signal.SIGKILL)
            while Path(f"/proc/{node}/task/{node}/children").exists():  # until the kernel has removed the process
                time.sleep(0.01)
            assert '["bread","eggs","milk","salt"]' == post(f"{address}/salt")

            # The other recipes use the same node, and the same state.
            run(NOTEBOOK)
            assert "bread\neggs\nmilk\nsalt\ntea\n" == run(SAVED["report.py"])
            assert '{"visits": 1}' == visit()
        finally:
            server.terminate()
            server.communicate()
