"""Two nodes whose text library is pycrdt 0.12 or 0.13 write one text in turn; later all nodes have a newer one.

A writer merges its updates after it has made 32, and those releases put its blocks into the merged update twice. When
such an update was refused, no other node could read the text, and the writer could not restart.

A process can load only one release of the library, so `as_released` imitates the old release.
"""

import asyncio
import contextlib
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.yjs.library.sequence import Sequence
from crdtmesh.crdts.yjs.text import MERGED_COUNT
from crdtmesh.crdts.yjs.text_updates import pack, parse
from simulations.blackbox.simulated import SimulatedMesh
from simulations.planted.patching import Patch
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.stories import play

KEY: Final = "minutes"
WORDS: Final = [f"{number} " for number in range(2 * MERGED_COUNT + 16)]


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(3)
        if not _write_with_the_old_library(mesh):
            return ["no writer merged its updates: the scenario tests nothing"]
        before = play(mesh, _read)
        for name in cluster.names:
            cluster.crash(name, wipe=False)
            cluster.restart(name)
        mesh.advance(3)
        shown = {"before the restart": before, "after it": play(mesh, _read)}
        text = "".join(reversed(WORDS))
        wrong = [(when, name, each) for when, texts in shown.items() for name, each in texts.items() if each != text]
        return [*cluster.breakages, *(f"{when}, {name} reads {each!r:.40}" for when, name, each in wrong)]


def as_released(update: bytes) -> bytes:
    """Returns one writer's merged update as pycrdt 0.12 and 0.13 produce it, with duplicated blocks."""
    runs, deleted = parse(update)
    blocks = pack(runs, [])[1:-1]
    return b"\x02" + blocks + blocks + pack({}, deleted)[1:]


def _write_with_the_old_library(mesh: Run) -> list[bytes]:
    """Writes the text with the old library's behaviour, and returns the merged updates."""
    updates: list[bytes] = []

    def own_history(self: Sequence, start: int = 0) -> bytes:
        updates.append(as_released(original(self, start)))
        return updates[-1]

    original, library = Sequence.own_history, Patch()
    library.setattr(Sequence, "own_history", own_history)
    try:
        play(mesh, _write)
    finally:
        library.undo()
    return updates


async def _write(client: SimulatedMesh) -> None:
    for number, word in enumerate(WORDS):
        await client.state(client.names[number % 2]).update(client.system, KEY, "Text", Operation("insert", (0, word)))
        await asyncio.sleep(0.05)


async def _read(client: SimulatedMesh) -> dict[str, Any]:
    entries = {name: await client.state(name).get(client.system, KEY, "Text") for name in client.names}
    return {name: None if entry is None else entry.value for name, entry in entries.items()}
