"""`python -m tests.image [IMAGE]`: runs the container image with podman as a user would. Exits with 0 on success.

The default image is the latest one tagged `crdtmesh`. The test creates and removes two containers and their volumes.
`tests/e2e/deployment/test_container.py` runs the same steps without podman.
"""

from __future__ import annotations

import contextlib
import re
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Final

RUN: Final = f"crdtmesh-test-{secrets.token_hex(4)}"
READY_TIMEOUT_S: Final = 120.0


def podman(*words: str) -> str:
    """Runs a podman command that must succeed, and returns its output."""
    done = subprocess.run(["podman", *words], capture_output=True, text=True, check=False)
    assert 0 == done.returncode, f"podman {' '.join(words)}\n{done.stderr}"
    return done.stdout


@contextlib.contextmanager
def started(image: str, name: str, *options: str) -> Iterator[str]:
    """Runs a container with a volume of the same name, and yields its startup log."""
    podman("run", "--detach", "--name", name, "--volume", f"{name}:/data", *options, image)
    try:
        deadline = time.monotonic() + READY_TIMEOUT_S
        while "is ready" not in (log := podman("logs", name)):
            assert time.monotonic() < deadline, f"{name} is not ready:\n{log}"
            time.sleep(0.2)
        yield log
    finally:
        podman("rm", "--force", name)


def line_of_use(log: str, port: str) -> str:
    """Returns the example command that the first start prints, adapted to the published port."""
    lines = [line for line in log.splitlines() if line.startswith("  ") and "authority.pem" in line][-2:]
    assert 2 == len(lines), log
    return "\n".join(lines).replace("tls:127.0.0.1:9980", f"tls:127.0.0.1:{port}")


def check(image: str, first: str, second: str) -> None:
    """Runs the steps."""
    with started(image, first, "--publish", "127.0.0.1::9980") as log, tempfile.TemporaryDirectory() as folder:
        line = line_of_use(log, podman("port", first, "9980").strip().rpartition(":")[2])
        shown = subprocess.run(line, shell=True, cwd=folder, stdout=subprocess.PIPE, text=True, check=True).stdout
        assert "ready" in shown.splitlines()[0], shown
        print("a client outside is let in by the printed line")

        assert "0" != podman("exec", first, "id", "-u").strip()
        podman("exec", first, "sh", "-c", "(true &)")
        while "Z" in podman("exec", first, "sh", "-c", "cat /proc/[0-9]*/stat | cut -d ' ' -f 3"):
            time.sleep(0.1)
        print("it is not root, and process 1 reaps")

        podman("exec", first, "crdtmesh", "state", "update", "home/list", "add", '"milk"', "--type", "ORSet")
        token = podman("exec", first, "crdtmesh", "invite").split()[-1]
        podman("run", "--rm", "--volume", f"{second}:/data", image, "join", token)
        with started(image, second):
            while '["milk"]\n' != podman("exec", second, "sh", "-c", "crdtmesh state get home/list || true"):
                time.sleep(0.5)
            print("a second node has joined by the printed line, and has the state")

            podman("stop", "--time", "30", first)
            assert "0" == podman("inspect", "--format", "{{.State.ExitCode}}", first).strip()
            assert "left" in podman("exec", second, "crdtmesh", "members")
            print("a stop is told to the others, and ends well")

    (name,) = re.findall(r"^node (\S+) of cluster crdtmesh is ready$", log, re.MULTILINE)
    with started(image, first) as again:
        assert again.startswith(f"node {name} of cluster crdtmesh is ready"), again  # and nothing was made before it
        assert '["milk"]\n' == podman("exec", first, "crdtmesh", "state", "get", "home/list")
        print("the next container on the volume is the same node, with its state")


def main() -> None:
    """Runs the command line."""
    image = sys.argv[1] if len(sys.argv) > 1 else "crdtmesh"
    names = f"{RUN}-1", f"{RUN}-2"
    try:
        check(image, *names)
    finally:
        podman("volume", "rm", "--force", *names)


if __name__ == "__main__":
    main()
