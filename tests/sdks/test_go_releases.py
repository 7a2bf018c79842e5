"""Go hosts of the previous release and of this one alternate on a message state, and retry each other's jobs."""

import asyncio
import json
import shutil
from pathlib import Path

import pytest

from crdtmesh.sdk import Client
from tests.e2e.cli import crdtmesh
from tests.e2e.conftest import nodes
from tests.interop.released import PREVIOUS, has_release
from tests.sdks.payment_hosts import build_go_host, serving
from tests.sdks.toolchains import ROOT, run

__all__ = ["nodes"]

SOURCE = Path(__file__).with_name("releases") / "main.go"
PAYMENT = {
    "amount_cents": 950,
    "last_stage": 1,
    "signed_hash": "AP8=",
    "fee_cents": {"a": 1},
    "paid_at": {"seconds": 5},
}


@pytest.fixture
def commands(tmp_path):
    if not has_release():
        pytest.skip("the history doesn't reach back to the previous release")
    run("git", "archive", "-o", str(tmp_path / "sdk.zip"), f"{PREVIOUS}:sdks/go", folder=ROOT)
    shutil.unpack_archive(tmp_path / "sdk.zip", tmp_path / "sdk")
    return {
        "old": build_go_host(SOURCE, tmp_path / "old", sdk=tmp_path / "sdk"),
        "new": build_go_host(SOURCE, tmp_path / "new"),
    }


@pytest.mark.long
async def test_alternating_hosts_store_the_same_rows_and_book_each_job_once(commands, nodes):
    node = await nodes.start("north")
    rows = []
    interrupted = None
    async with asyncio.timeout(180), Client(node.grpc) as client:
        for booked, release in enumerate(("old", "new", "old")):
            async with serving(*commands[release], release, node.grpc) as output:
                if interrupted is not None:
                    assert booked * 950 == await interrupted.result()
                interrupted = await client.submit("shop", "till", "pay", PAYMENT | {"id": release})
                assert b"booked\n" == await output.readline()

                own = {"id": release, "amount_cents": (booked + 1) * 950}
                stored = await client.state.get("shop", "ann", parent="account")
                assert PAYMENT | own | {"PayMethod": None} == stored.value
                queried = await crdtmesh("sql", "shop/", "select * from account", "--format=json", endpoint=node.grpc)
                (row,) = json.loads(queried.out)["rows"]
                assert own == {name: row.pop(name) for name in own}
                rows.append(row)

    assert 1 == rows[0]["last_stage"]
    assert [rows[0]] * 3 == rows
