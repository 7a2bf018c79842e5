"""PostgreSQL, MariaDB and encryption against a node on plain SQLite.

`postgresql`, `mariadb` and `encrypted` increment counters with 64 requests in flight, each answered once it is stored.
The database servers are those of the tests, on loopback and on the same disk, and they share the node's processors.
`start` measures how long a node with `--keys` keys takes until it is ready, encrypted against plain.
"""

from __future__ import annotations

import contextlib
import importlib
import secrets
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import scale
from benchmarks.harness import Options, Side, alternate, compare_sides
from benchmarks.load import Job, drive, run_client, verify
from benchmarks.measures import Line, Sample, compare
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.identity.files import write_secret
from crdtmesh.identity.keys import KEY_SIZE_BYTES, encode_keys, key_id
from crdtmesh.persistence.copies import copy_store
from crdtmesh.persistence.store_files import DATABASE_NAME
from crdtmesh.sdk import Client

CASES: Final = ("postgresql", "mariadb", "encrypted", "start")

_BASE: Final = "plain SQLite"


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs all selected cases."""
    key, key_file = secrets.token_bytes(KEY_SIZE_BYTES), children.folder("keys") / "storage.key"
    write_secret(key_file, encode_keys([key]))
    for case in filter(options.wants, CASES):
        if case == "start":
            yield _starts(children, options, key, key_file)
            continue
        with contextlib.ExitStack() as running:
            arguments = ["--storage-key-file", str(key_file)]
            if case != "encrypted":
                server = importlib.import_module("tests.stores.servers").SERVERS[case](options.scratch_parent)
                arguments = ["--store", running.enter_context(server).new_database().text(with_password=True)]
            nodes = start_node(children, f"beside-{case}"), start_node(children, case, arguments=arguments)
            running.callback(children.stop_all)
            base, subject = (
                Side(command=("benchmarks.stores",), servers=(node,), address=str(node.ready["grpc"])) for node in nodes
            )
            yield from compare_sides(
                children,
                options,
                bench="stores",
                case=case,
                bases={_BASE: base},
                subject=(case, subject),
                concurrency=64,
            )


def _starts(children: Children, options: Options, key: bytes, key_file: Path) -> Line:
    plain, encrypted = children.folder("plain"), children.folder("encrypted")
    scale.fill(plain, options.keys, node="a", cluster="benchmarks")
    copy_store(plain / DATABASE_NAME, encrypted / DATABASE_NAME, rewritten={}, keys={key_id(key): key})

    def start(folder: Path, *arguments: str) -> Sample:
        began_s = time.perf_counter()
        start_node(children, "a", arguments=["--data-dir", str(folder), *arguments])
        took_s = time.perf_counter() - began_s
        children.stop_all()
        return Sample(rate=options.keys / took_s)

    sides = {_BASE: partial(start, plain), "encrypted": partial(start, encrypted, "--storage-key-file", str(key_file))}
    samples = alternate(sides, pairs=options.pairs, label="stores start")
    return compare(
        bench="stores",
        case="start",
        concurrency=1,
        base=(_BASE, samples[_BASE]),
        subject=("encrypted", samples["encrypted"]),
    )


async def client(job: Job) -> Sample:
    """Increments counters, and verifies from the final counts that each increment was applied once."""
    async with Client(job.address) as mesh:
        counters = [mesh.counter("stores", f"counter-{number:04}") for number in range(job.actors)]
        expected = [await counter.get() for counter in counters]

        async def increment(number: int) -> None:
            await counters[number % job.actors].increment()
            expected[number % job.actors] += 1

        sample = await drive(increment, job)
        verify(expected, [await counter.get() for counter in counters])
        return sample


if __name__ == "__main__":
    run_client(client)
