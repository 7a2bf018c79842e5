"""`python -m tests.hosts`: runs real nodes on virtual hosts of one machine, and injects faults.

A cell of the test matrix is one combination of mesh size, network fault and host fault. Prints one line per cell to
standard error and, with `--json`, a summary to standard output. Exits with 0 if all guarantees held in every cell or,
with `--planted`, if at least one cell failed.
"""

from __future__ import annotations

import argparse
import asyncio
import fnmatch
import json
import os
import signal
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from tests.hosts import joining, languages
from tests.hosts.blackbox import Crowd, brief_crowd
from tests.hosts.durable import scenarios
from tests.hosts.enclosure import enclose, survey
from tests.hosts.matrix import Cell, brief, whole
from tests.hosts.planted import BUGS
from tests.hosts.results import Results, commit
from tests.hosts.runner import Runner
from tests.hosts.table import table, times, totals


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the command line; returns the exit status."""
    words = list(sys.argv[1:] if arguments is None else arguments)
    given = _parser().parse_args(words)
    if given.joining:
        enclose(words)
        return asyncio.run(joining.run(survey(given.means), given.joining, _say))
    if given.durable:
        enclose(words)
        grounds = survey(given.means)
        return asyncio.run(
            scenarios.run(grounds, given.durable, given.seconds, given.seed, _say, burners=given.burners)
        )
    patterns = given.only.split(",")
    cells = [
        cell
        for cell in (brief() if given.brief else whole())
        if any(fnmatch.fnmatch(cell.name, pattern) for pattern in patterns)
    ]
    if given.list:
        print("\n".join(cell.name for cell in cells))
        return 0
    if not cells:
        print(f"no cell is called {given.only}; --list shows all", file=sys.stderr)
        return 2
    if given.planted and given.results:
        print("--planted: results of broken nodes are not kept; leave out --results", file=sys.stderr)
        return 2
    if given.table:
        found = Results(given.table).read()
        print(totals(found), times(found), table(found), sep="\n\n")
        return 0
    if any(cell.host_fault.has_sdks for cell in cells):
        languages.build()
    enclose(words)
    return asyncio.run(_run(given, cells))


async def _run(given: argparse.Namespace, cells: list[Cell]) -> int:
    # PID 1 of a namespace ignores any signal for which it has no handler.
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    grounds = survey(given.means)
    for note in grounds.notes:
        print(f"stepped down: {note}", file=sys.stderr)
    results = Results(given.results)
    folder = Path(given.keep or tempfile.mkdtemp(prefix="hosts-"))
    crowd = brief_crowd() if given.brief else Crowd()
    if given.promises:
        crowd = replace(crowd, promises=given.promises)
    runner = Runner(
        grounds, folder, seed=given.seed, results=results, budget_s=given.budget, says=_say, bug=given.planted,
        crowd=crowd,
    )  # fmt: skip
    try:
        await runner.run(cells)
    except asyncio.CancelledError:
        _say("interrupted")
        runner.is_cut = True
    finally:
        await runner.close()
        languages.remove()
    summary = runner.summary()
    if given.json:
        print(json.dumps(summary))
    else:
        shown = {
            key: value for key, value in summary.items() if key not in {"cells", "commit"} and value not in ("", [])
        }
        print(f"{commit()}: {', '.join(f'{key} {value}' for key, value in shown.items())}")
    if given.planted:
        return 0 if summary["ok"] < summary["ran"] else 1
    return 0 if summary["ok"] == summary["ran"] and not runner.is_cut else 1


def _say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.hosts", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--brief", action="store_true", help="a few cells with short faults, about a minute and a half")
    parser.add_argument(
        "--only", default="*", metavar="PATTERNS", help="cells of these names, such as '3-split-*,*-update'"
    )
    parser.add_argument("--list", action="store_true", help="print the names of the cells")
    parser.add_argument("--seed", type=int, default=1, help="of victims, cuts, calls and what happens to frames")
    parser.add_argument(
        "--means", choices=["namespaces", "proxies"], help="how hosts are kept apart; found out if not said"
    )
    parser.add_argument(
        "--results", type=Path, help="lines of JSON; cells that passed there at this commit are not run again"
    )
    parser.add_argument(
        "--budget", type=float, default=0, metavar="SECONDS", help="begin no cell after so many seconds"
    )
    parser.add_argument("--keep", help="a folder for logs and captures; they stay for cells that fail")
    parser.add_argument(
        "--planted", choices=sorted(BUGS), default="", help="plant a bug of the simulator's in all nodes"
    )
    parser.add_argument(
        "--promises", default="", metavar="NAMES", help="black-box clients check these alone, as in the simulator"
    )
    parser.add_argument(
        "--joining", type=int, metavar="KEYS",
        help="no cells: a new host gets so many keys while its links are cut and its sender is killed; 15 minutes",
    )  # fmt: skip
    parser.add_argument(
        "--durable", nargs="+", choices=scenarios.SCENARIOS, metavar="SCENARIO",
        help=f"instead of the matrix, check durable work in these scenarios: {', '.join(scenarios.SCENARIOS)}",
    )  # fmt: skip
    parser.add_argument("--seconds", type=float, default=600, help="how long `--durable faults` and `saturated` last")
    parser.add_argument(
        "--burners",
        type=int,
        default=os.cpu_count() or 1,
        help="busy processes in `saturated`; one per core by default",
    )
    parser.add_argument("--json", action="store_true", help="one line of JSON on standard output")
    parser.add_argument(
        "--table", type=Path, metavar="RESULTS", help="print results as tables in Markdown, run nothing"
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
