"""How a replica of the first release handles each message that it does not know."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.interop.released import FIRST, has_release, unpack
from tests.unit.crdtmesh.replication.mesh import Mesh
from tests.unit.crdtmesh.replication.test_large_documents import KEY, picture

pytestmark = pytest.mark.skipif(not has_release(), reason="needs the git history")


def test_replica_of_the_first_release_keeps_a_picture_of_nearly_8_mib_and_passes_it_on(tmp_path: Path) -> None:
    mesh = Mesh("a")
    mesh["a"].replica.peer_up("b", now_ns=0)
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh.update("a", KEY, picture(1, 7_900_000))
    mesh["a"].sync()
    payloads = [message.payload for message in mesh.take_sent("a")]
    done = subprocess.run(
        [sys.executable, str(Path(__file__).with_name("released_replica.py"))],
        input=b"".join(len(payload).to_bytes(4, "big") + payload for payload in payloads),
        env={**os.environ, **unpack(tmp_path, FIRST)},
        capture_output=True,
        check=False,
    )
    digest = mesh["a"].replica.digest("shop").hex()
    assert ([digest] * 3, b"") == (done.stdout.decode().split(), done.stderr)
