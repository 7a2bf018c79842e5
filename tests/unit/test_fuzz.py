"""Replays the stored corpus of every parser. `make fuzz` searches for new inputs."""

import sys
from collections.abc import Callable, Iterator
from typing import Any, Final

import msgpack
import pytest

from tests.fuzz.engine import CORPUS, fuzz, read_corpus
from tests.fuzz.targets import TARGETS, Target

# The msgpack parsers, each with the length of the prefix before the msgpack data.
FRAMED: Final[dict[str, Callable[[bytes], int]]] = {
    "delta": lambda _: 1,
    "link_session": lambda _: 4,
    "peer_calls": lambda _: 0,
    "replication": lambda data: 4 + sum(data[3:4]),
    "session_token": lambda _: 0,
}

# At least one value of each msgpack type, and the extreme integers.
ODD: Final[tuple[Any, ...]] = (
    *(None, True, -1, 1 << 60, -(1 << 63), (1 << 64) - 1, 1.5, "x", b"", b"x", [], [[1]], {}, {"a": 1}),
    *(msgpack.Timestamp(1), msgpack.ExtType(1, b""), msgpack.ExtType(1, b"\x91"), msgpack.ExtType(5, b"x")),
)


@pytest.mark.parametrize("target", TARGETS, ids=lambda target: target.name)
def test_corpus_inputs_raise_only_declared_errors(target: Target) -> None:
    corpus = read_corpus(target.name)
    assert corpus, "the corpus is empty; run `make fuzz`"

    for data in [*target.seeds(), *corpus]:
        target.run(data)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("name", FRAMED)
def test_items_of_another_type_raise_only_declared_errors(name: str) -> None:
    [target] = [target for target in TARGETS if name == target.name]
    head_size = FRAMED[name]
    tried = 0
    for data in target.seeds():
        start = head_size(data)
        for body in _with_odd_items(data[start:]):
            head = len(body).to_bytes(4) if name == "link_session" else data[:start]
            target.run(head + body)
            tried += 1
    assert tried


def _with_odd_items(body: bytes) -> Iterator[bytes]:
    """Yields the message with each item in turn replaced by each value of ODD."""
    try:
        items = msgpack.unpackb(body, strict_map_key=False)
    except ValueError:
        return
    for place in range(len(items) if isinstance(items, list) else 0):
        for odd in ODD:
            yield msgpack.packb([*items[:place], odd, *items[place + 1 :]])


def test_every_corpus_has_its_parser() -> None:
    assert {target.name for target in TARGETS} == {path.stem for path in CORPUS.glob("*.hex")}


def test_modules_that_guide_the_fuzzer_exist() -> None:
    # After a module has moved, a stale name would leave its target without coverage, and nothing would fail.
    prefixes = {prefix for target in TARGETS for prefix in target.modules}

    assert set() == {prefix for prefix in prefixes if not any(name.startswith(prefix) for name in sys.modules)}


@pytest.mark.slow
def test_the_fuzzer_finds_a_planted_fault() -> None:
    def fragile(data: bytes) -> None:
        if data[:1] == b"\x80":
            raise RuntimeError("planted")

    report, _ = fuzz(Target("planted", ("tests.",), lambda: [b"\0abc"], fragile), seconds=1.0, seed=1)

    assert report.finds
    assert all(bytes.fromhex(data)[:1] == b"\x80" for data in report.finds)
