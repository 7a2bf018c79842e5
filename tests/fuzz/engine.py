"""A small coverage-guided fuzzer: inputs that reach new lines are kept and mutated further.

Coverage comes from the interpreter's own tracing, which is about ten times slower but needs no other tool. Mutations
are seeded, so a failure can be replayed from its seed. The failing input is also printed in full.
"""

from __future__ import annotations

import hashlib
import sys
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from types import FrameType
from typing import Any, Final

__all__ = ["CORPUS", "Report", "fuzz", "read_corpus", "write_corpus"]

CORPUS: Final = Path(__file__).parent / "corpus"
INPUT_SIZE_BYTES_MAX: Final = 4_096
# Corpus size per target. This keeps the file readable and the replay test short.
KEPT_MAX: Final = 200

_INTERESTING: Final = (0, 1, 0x7F, 0x80, 0xFF, 0xC0, 0xC1, 0xDC, 0xDD, 0xDE, 0xDF, 0xC6, 0xDB)


@dataclass(frozen=True, slots=True)
class Target:
    """One parser to fuzz.

    Attributes:
        name: names the target and its corpus.
        modules: the modules whose line coverage guides the fuzzer.
        seeds: valid inputs.
        run: parses one input.
    """

    name: str
    modules: tuple[str, ...]
    seeds: Callable[[], list[bytes]]
    run: Callable[[bytes], object]


@dataclass(slots=True)
class Report:
    """The result of fuzzing one target.

    Attributes:
        inputs: the number of inputs tried.
        lines: the number of lines reached in the target's modules.
        kept: the size of the corpus afterwards.
        finds: tracebacks, keyed by the input in hexadecimal.
    """

    target: str
    inputs: int = 0
    lines: int = 0
    kept: int = 0
    finds: dict[str, str] = field(default_factory=dict)


def read_corpus(name: str) -> list[bytes]:
    """Reads the corpus, which has one hexadecimal input per line."""
    path = CORPUS / f"{name}.hex"
    return [bytes.fromhex(line) for line in path.read_text().split()] if path.exists() else []


def write_corpus(name: str, inputs: list[bytes]) -> None:
    """Writes inputs to the corpus."""
    (CORPUS / f"{name}.hex").write_text("".join(f"{data.hex()}\n" for data in inputs))


def fuzz(target: Target, *, seconds: float, seed: int) -> tuple[Report, list[bytes]]:
    """Tries inputs for a while.

    Returns:
        The report, and the corpus with what reached new lines.
    """
    rng = Random(f"{seed}-{target.name}")
    report = Report(target.name)
    reached: set[tuple[str, int]] = set()
    kept: list[bytes] = []
    end_s = time.monotonic() + seconds
    waiting = [*target.seeds(), *read_corpus(target.name)]
    given = set(waiting)
    tried: set[bytes] = set()
    while waiting or time.monotonic() < end_s:
        data = waiting.pop(0) if waiting else _mutated(rng, kept or [b"\0"])
        mark = hashlib.blake2b(data, digest_size=8).digest()
        if mark in tried:
            continue
        tried.add(mark)
        report.inputs += 1
        lines = _traced(target, data, report)
        # Compiled modules report no line coverage. In that case only the given inputs are mutated.
        is_new = not lines <= reached if lines else data in given
        if is_new and len(kept) < KEPT_MAX:
            reached |= lines
            kept.append(data)
    report.lines, report.kept = len(reached), len(kept)
    return report, kept


def _traced(target: Target, data: bytes, report: Report) -> set[tuple[str, int]]:
    lines: set[tuple[str, int]] = set()

    def local(frame: FrameType, event: str, _argument: Any) -> Any:
        if event == "line":
            lines.add((frame.f_code.co_filename, frame.f_lineno))
        return local

    def trace(frame: FrameType, _event: str, _argument: Any) -> Any:
        name = frame.f_globals.get("__name__", "")
        return local if name.startswith(target.modules) else None

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        target.run(data)
    except Exception:
        report.finds.setdefault(data.hex(), traceback.format_exc(limit=-6))
    finally:
        sys.settrace(before)
    return lines


def _mutated(rng: Random, kept: list[bytes]) -> bytes:
    data = bytearray(rng.choice(kept))
    for _ in range(rng.choice((1, 1, 1, 2, 3, 6))):
        at = rng.randrange(len(data) + 1)
        match rng.randrange(7):
            case 0 if at < len(data):
                data[at] ^= 1 << rng.randrange(8)
            case 1 if at < len(data):
                data[at] = rng.choice(_INTERESTING)
            case 2:
                data[at:at] = rng.randbytes(rng.randint(1, 4))
            case 3:
                del data[at : at + rng.randint(1, 8)]
            case 4:
                other = rng.choice(kept)
                data[at:] = other[rng.randrange(len(other) + 1) :]
            case 5:
                data[at:at] = data[at : at + rng.randint(1, 16)]
            case _:
                size = rng.choice((2, 4))
                data[at : at + size] = rng.choice((0, 1, 1 << 31, (1 << 32) - 1)).to_bytes(4)[-size:]
    return bytes(data[:INPUT_SIZE_BYTES_MAX])
