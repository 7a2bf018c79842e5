"""Finds functions that mypyc has miscompiled: `python scripts/compiled_check.py ops.txt`.

mypyc keeps a temporary object alive until the end of the expression that reads one of its `Final` attributes. If only
one branch of the expression creates the temporary, as in `pair[1] if pair and pair[0].key == key else None`, the other
branch releases an uninitialized pointer, and the process crashes. Assigning the temporary to a variable avoids that.

The check reads mypyc's intermediate code, and reports each temporary that some path releases before it is assigned.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_FUNCTION: Final = re.compile(r"^def (\S+)\(.*\n((?:[ L].*\n)+)", re.MULTILINE)
_BLOCK: Final = re.compile(r"^(L\d+):.*\n((?: .*\n)*)", re.MULTILINE)
_JUMP: Final = re.compile(r"goto (L\d+)")
_ASSIGNED_OR_RELEASED: Final = re.compile(r"^ +(?:(r\d+) = |dec_ref (r\d+))", re.MULTILINE)


def miscompiled(intermediate_code: str) -> list[str]:
    """Returns the names of the functions that may release an unassigned temporary."""
    return [name for name, body in _FUNCTION.findall(intermediate_code) if any(_unassigned_releases(body))]


def _unassigned_releases(body: str) -> Iterator[str]:
    blocks = dict(_BLOCK.findall(body))
    # For each block that was reached, the temporaries that all paths to it assign.
    assigned_before: dict[str, set[str]] = {"L0": set()}
    pending = ["L0"]
    while pending:
        label = pending.pop()
        assigned = set(assigned_before[label])
        for target, released in _ASSIGNED_OR_RELEASED.findall(blocks[label]):
            if target:
                assigned.add(target)
            elif released not in assigned:
                yield released
        for successor in _JUMP.findall(blocks[label].rstrip().rpartition("\n")[2]):
            known = assigned_before.get(successor)
            if known is None or not known <= assigned:
                assigned_before[successor] = assigned if known is None else known & assigned
                pending.append(successor)


def main() -> None:
    """Exits with an error that names the miscompiled functions, if there are any."""
    if names := miscompiled(Path(sys.argv[1]).read_text()):
        sys.exit(f"mypyc miscompiles {', '.join(names)}; see {Path(__file__).name} for how to rewrite them")


if __name__ == "__main__":
    main()
