"""Compares two releases of the Go and TypeScript SDKs on the values of the conformance table.

One program is built with both, and its hosts alternate at today's node. Each rewrites what the other has stored, and
retries the other's failed jobs. The stored bytes must stay equal. So must the ids of nested calls.
"""

import argparse
import asyncio
import json
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator
from itertools import product
from pathlib import Path

import grpc
import pytest

from crdtmesh.sdk import CallError, Client
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, state_pb2_grpc
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.previous.__main__ import RELEASE
from tests.sdks.payment_hosts import CONTRACT, build_go_host, serving
from tests.sdks.toolchains import ROOT, SDKS, run

PROGRAMS = Path(__file__).with_name("alternating_hosts")
LANGUAGES = ("go", "typescript")
STORES = ("state", "register", "map", "set")
TIMEOUT_S = 60
VALUES = {
    f"{kind}-{number}": value
    for kind, values in json.loads(CONTRACT.with_name("values.json").read_text()).items()
    for number, value in enumerate(values)
}


def build(language: str, commit: str | None, folder: Path) -> list[str]:
    """Builds the program with the SDK of a commit, or else of the working tree. Returns its command."""
    sdk = folder / "sdk"
    folder.mkdir()
    if commit is None:
        shutil.copytree(SDKS / language, sdk, ignore=shutil.ignore_patterns("node_modules", "dist"))
    else:
        run("git", "archive", "-o", f"{sdk}.zip", f"{commit}:sdks/{language}", folder=ROOT)
        shutil.unpack_archive(f"{sdk}.zip", sdk)
    if language == "go":
        return build_go_host(PROGRAMS / "main.go", folder / "host", sdk=sdk)
    run("npm", "ci", "--prefer-offline", "--no-audit", "--no-fund", folder=sdk)
    run("npm", "run", "build", folder=sdk)
    return ["node", shutil.copy(PROGRAMS / "main.js", sdk)]


class Comparison:
    """Drives the hosts in turn. The first has the older SDK, and sets the expectation."""

    def __init__(self, client: Client, channel: grpc.aio.Channel) -> None:
        self._client = client
        self._states = state_pb2_grpc.StateStub(channel)
        self._stores: dict[str, object] = {}  # the value of each actor that works with the older SDK
        self._expected: dict[tuple[str, str], object] = {}
        self._failed_jobs = {}

    async def fill_stores(self) -> None:
        """Writes each value for the first time. What the older SDK refuses is no working program, and is left out."""
        for (name, value), store in product(VALUES.items(), STORES):
            try:
                await self._client.invoke("values", f"{name}-{store}", "put", value)
                self._stores[f"{name}-{store}"] = value
            except CallError as error:
                print(f"left out {name}-{store}: {error}")
        assert self._stores, "the older SDK stores nothing"

    async def write(self) -> AsyncIterator[str]:
        """Writes what each store has, and then its original value. Yields the differences."""
        for (actor, value), action in product(self._stores.items(), ("rewrite", "put")):
            try:
                await self._client.invoke("values", actor, action, value)
            except CallError as error:
                yield f"{action} of {actor} fails: {error}"
                continue
            entry = await self._states.Get(state_pb2.GetStateRequest(key={"system": "values", "key": actor}))
            assert entry.found, actor
            if entry.value != self._expected.setdefault((actor, action), entry.value):
                yield f"{action} of {actor} stores other bytes"

    async def fail_jobs(self, host: str) -> None:
        """Runs two jobs for each value, which book it and then fail. One of them names its call."""
        readable = [(name, value) for name, value in VALUES.items() if f"{name}-state" in self._stores]
        for (name, value), call_name in product(readable, ("", "book")):
            label = f"{'named' if call_name else 'unnamed'} call with {name}"
            order = {"host": host, "text": json.dumps(value), "ledger": f"{name}-{host}{call_name}", "name": call_name}
            self._failed_jobs[label] = await self._client.submit("values", f"{name}-till", "pay", order)
        for job in self._failed_jobs.values():
            with pytest.raises(CallError, match="jammed"):
                await job.result(TIMEOUT_S)

    async def retry_jobs(self) -> AsyncIterator[str]:
        """Retries the jobs of the previous host, and yields those that book again."""
        await self._client.retry_calls(*[call.id for call in await self._client.kept_calls()])
        for label, job in self._failed_jobs.items():
            if 1 != (bookings := await self._client.job(job.id).result(TIMEOUT_S)):
                yield f"a retried job applies its {label} {bookings} times"

    async def has_no_host(self) -> bool:
        return not (await self._client.status()).hosts


async def differences(old: list[str], new: list[str], folder: Path) -> list[str]:
    """Runs the commands of two hosts as an upgrade and a rollback."""
    found = []
    nodes = Nodes(folder)
    try:
        node = await nodes.start("north")
        async with Client(node.grpc, timeout=TIMEOUT_S) as client, grpc.aio.insecure_channel(node.grpc) as channel:
            comparison = Comparison(client, channel)
            for number, (step, command) in enumerate((("start", old), ("upgrade", new), ("rollback", old))):
                # The hosts would log each intended failure. Any other failure is in the error of its call.
                async with serving(*command, node.grpc, str(number), *VALUES, stderr=asyncio.subprocess.DEVNULL):
                    if number == 0:
                        await comparison.fill_stores()
                    else:
                        found += [f"after the {step}, {each}" async for each in comparison.retry_jobs()]
                    found += [f"after the {step}, {each}" async for each in comparison.write()]
                    await comparison.fail_jobs(str(number))
                assert await eventually(comparison.has_no_host)
    finally:
        await nodes.kill()
    return found


def compare(language: str, old: str, new: str | None) -> list[str]:
    """Returns the differences between the SDKs of two commits. None stands for the working tree."""
    with tempfile.TemporaryDirectory(prefix="p", dir="/tmp") as temporary:
        folder = Path(temporary)
        commands = build(language, old, folder / "old"), build(language, new, folder / "new")
        return asyncio.run(differences(*commands, folder))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.previous.sdk_comparison", description=__doc__)
    parser.add_argument("old", nargs="?", default=RELEASE, help="a commit (default: the previous release)")
    parser.add_argument("new", nargs="?", help="a later commit (default: the working tree)")
    given = parser.parse_args()
    found = [f"{language}: {each}" for language in LANGUAGES for each in compare(language, given.old, given.new)]
    print(*found, f"{len(found)} differences between the SDKs of {given.old} and {given.new or 'today'}", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
