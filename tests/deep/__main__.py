"""`python -m tests.deep [--types A,B] [--examples N] [--part I/N] [--json]`: long runs of the CRDT property tests.

Each type runs in chunks of examples, each with its own seed, until it has seen N examples. The type with the fewest
examples runs next. Finished chunks are appended to a file, so an interrupted run resumes. To share the work among
machines, use `--part 1/3`, `--part 2/3` and `--part 3/3`. Each part uses its own seeds, and their files can be
concatenated.

Exits with 0 if nothing failed. A failed chunk is not counted, and prints the command that reproduces it.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from crdtmesh.crdts import registry

EXAMPLES = 100_000
CHUNK = 2_000
"""Above 1,000, from where on the tests take the number as it is; the slowest type takes some minutes for this many."""
PROGRESS = Path(".test-deep.jsonl")
TESTS = (
    "tests/property/test_crdt_laws.py",
    "tests/property/test_crdt_specifications.py",
    "tests/property/test_crdt_nested.py",
)


@dataclass(frozen=True)
class Chunk:
    """A chunk of examples of one type that passed.

    Attributes:
        seed: the seed of its examples.
        examples: the number of examples for each law and for the histories.
        seconds: CPU time, because wall time is meaningless on a shared machine.
    """

    type_name: str
    seed: int
    examples: int
    seconds: float


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the command line; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.deep", description=__doc__)
    parser.add_argument("--types", default=",".join(registry.names()), help="names, with commas between")
    parser.add_argument("--examples", type=int, default=EXAMPLES, help="of each law, for each type")
    parser.add_argument("--chunk", type=int, default=CHUNK, help="examples of one run of the tests")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="begin no chunk after this time")
    parser.add_argument("--part", type=part_of, default=(1, 1), metavar="I/N", help="the I-th share of N")
    parser.add_argument("--progress", type=Path, default=PROGRESS, help="what was done, one chunk a line")
    parser.add_argument("--json", action="store_true", help="print the figures as one line of JSON")
    given = parser.parse_args(arguments)
    types = [registry.get(name).name for name in given.types.split(",")]
    end = time.monotonic() + given.seconds
    part, parts = given.part
    done = load(given.progress)
    failed = False
    while not failed and time.monotonic() < end:
        own = [chunk for chunk in done if chunk.seed % parts == part % parts]
        name = next_type(types, own, given.examples // parts)
        if name is None:
            break
        chunk = run(name, part + parts * sum(chunk.type_name == name for chunk in own), given.chunk)
        failed = chunk is None
        if chunk is not None:
            with given.progress.open("a") as file:
                file.write(json.dumps(asdict(chunk)) + "\n")
            done.append(chunk)
    report(types, done, as_json=given.json)
    return 1 if failed else 0


def part_of(text: str) -> tuple[int, int]:
    """Parses a share of the work, such as 2/3. Raises `argparse.ArgumentTypeError` if it is malformed."""
    part, _, parts = text.partition("/")
    if not (part.isdecimal() and parts.isdecimal() and 1 <= int(part) <= int(parts)):
        raise argparse.ArgumentTypeError(f"expected a share such as 2/3, got {text!r:.64}")
    return int(part), int(parts)


def load(progress: Path) -> list[Chunk]:
    """The chunks of earlier runs."""
    return [Chunk(**json.loads(line)) for line in progress.read_text().splitlines()] if progress.exists() else []


def next_type(types: Sequence[str], done: Iterable[Chunk], examples: int) -> str | None:
    """The type that has seen the fewest examples; None when each has seen enough."""
    seen = dict.fromkeys(types, 0)
    for chunk in done:
        if chunk.type_name in seen:
            seen[chunk.type_name] += chunk.examples
    name = min(seen, key=seen.__getitem__)
    return name if seen[name] < examples else None


def run(name: str, seed: int, examples: int) -> Chunk | None:
    """Runs one chunk of a type in a subprocess. If a test fails, reports it and returns None."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    environment = os.environ | {"TESTS_HYPOTHESIS_PROFILE": "deep", "TESTS_DEEP_EXAMPLES": str(examples)}
    command = [sys.executable, "-m", "tests.deep.chunk", name, str(seed)]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    if done.returncode:
        print(done.stdout, done.stderr, sep="\n", file=sys.stderr)
        told = f"TESTS_HYPOTHESIS_PROFILE=deep TESTS_DEEP_EXAMPLES={examples} python -m tests.deep.chunk {name} {seed}"
        print(f"failed; again: {told}", file=sys.stderr)
        return None
    print(f"{name} seed {seed}: {examples} examples in {seconds:.1f} s of processor time", file=sys.stderr, flush=True)
    return Chunk(name, seed, examples, round(seconds, 1))


def report(types: Sequence[str], done: Sequence[Chunk], *, as_json: bool) -> None:
    """Prints, for each type, how many examples were seen and what a thousand of them cost."""
    rows = []
    for name in types:
        chunks = [chunk for chunk in done if chunk.type_name == name]
        examples, seconds = sum(chunk.examples for chunk in chunks), sum(chunk.seconds for chunk in chunks)
        cost = round(1_000 * seconds / examples, 1) if examples else None
        rows.append({"type": name, "examples": examples, "seconds": round(seconds, 1), "seconds_per_1000": cost})
    if as_json:
        print(json.dumps({"types": rows}))
        return
    for row in rows:
        each = f"{row['seconds_per_1000']} s per 1,000"
        print(f"{row['type']:15} {row['examples']:>8} examples {row['seconds']:>8} s, {each}")


if __name__ == "__main__":
    sys.exit(main())
