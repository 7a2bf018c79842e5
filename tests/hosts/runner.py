"""Runs cells one after the other. Cells of one size share a mesh, which is recreated after a cell that failed."""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median
from typing import Any, Final

from tests.hosts import languages
from tests.hosts.blackbox import Crowd
from tests.hosts.enclosure import Grounds
from tests.hosts.matrix import Cell
from tests.hosts.mesh import CALLS, Mesh, logs_of
from tests.hosts.results import Results, commit
from tests.hosts.trial import Trial, Verdict
from tests.interop.released import PREVIOUS, has_release

CAPTURE: Final = "capture.pcapng"
FAILED: Final = "failed-"


class Runner:
    """Runs cells, reports each result, and keeps the evidence of failed cells.

    Args:
        grounds: the capabilities of this machine.
        folder: keeps the logs and captures of failed cells.
        seed: determines all random draws.
        results: holds earlier results and receives new ones.
        budget_s: no cell starts after this many seconds. 0 means no limit.
        says: receives a line for each cell.
        bug: the bug to plant in all nodes, or empty.
        crowd: the black-box clients of each cell.

    Attributes:
        is_cut: whether the budget ended the run.
    """

    def __init__(
        self,
        grounds: Grounds,
        folder: Path,
        *,
        seed: int,
        results: Results,
        budget_s: float,
        says: Callable[[str], None],
        crowd: Crowd,
        bug: str = "",
    ) -> None:
        self.is_cut = False
        self._grounds = grounds
        self._folder = folder
        self._seed = seed
        self._results = results
        self._budget_s = budget_s
        self._says = says
        self._bug = bug
        self._crowd = crowd
        self._started_s = time.monotonic()
        self._mesh: Mesh | None = None
        self._mesh_kind: tuple[int, bool, bool] | None = None
        self._meshes = 0
        self._place = ""
        self._verdicts: list[Verdict] = []
        self._left_out: list[str] = []

    async def run(self, cells: Sequence[Cell]) -> None:
        """Runs all cells, except those that have already passed or cannot run on this machine."""
        passed = self._results.passed()
        for number, cell in enumerate(cells, 1):
            self._place = f"{number} of {len(cells)}: " if len(cells) > 1 else ""
            if cell.name in passed:
                self._says(f"{cell.name}: passed before at {commit()}")
            elif reason := self._obstacle(cell):
                self._left_out.append(cell.name)
                self._says(f"{cell.name}: left out, {reason}")
            elif self._budget_s and time.monotonic() - self._started_s > self._budget_s:
                self.is_cut = True
                self._says(f"{cell.name} and what follows: not begun, {self._budget_s:.0f} s are over")
                return
            else:
                await self._one(cell)

    async def close(self) -> None:
        """Stops the mesh. The folder is kept if a cell failed."""
        if self._mesh is not None:
            await self._mesh.close()
            self._mesh = None
        (self._folder / CAPTURE).unlink(missing_ok=True)
        if not any(self._folder.glob(f"{FAILED}*")):
            shutil.rmtree(self._folder, ignore_errors=True)

    def summary(self) -> dict[str, Any]:
        """Returns a summary of the run."""
        done = self._verdicts
        times = {
            name: sorted(
                verdict.converged_s
                for verdict in done
                if verdict.converged_s is not None and verdict.cell.endswith("-clean-none") == is_clean
            )
            for name, is_clean in (("converged_clean_s", True), ("converged_faulty_s", False))
        }
        return {
            "commit": commit(),
            "seed": self._seed,
            "planted": self._bug,
            "means": self._grounds.means,
            "stepped_down": list(self._grounds.notes),
            "ran": len(done),
            "ok": sum(1 for verdict in done if not verdict.broken),
            "left_out": self._left_out,
            "calls": sum(verdict.calls for verdict in done),
            "acknowledged": sum(verdict.acknowledged for verdict in done),
            "unknown": sum(verdict.unknown for verdict in done),
            "lost": sum(verdict.lost for verdict in done),
            "false_deaths": sum(verdict.false_deaths or 0 for verdict in done),
            **{name: {"median": median(found), "max": found[-1]} for name, found in times.items() if found},
            "cells": [verdict.to_json() for verdict in done],
        }

    def _obstacle(self, cell: Cell) -> str:
        """Why a cell can't be run here; empty if it can."""
        if cell.process == "syncerror" and not self._grounds.has_trace:
            return "syncs can't be made to fail here"
        if cell.host_fault.has_sdks and languages.PROGRAMS not in os.environ:
            return "Go or npm is not installed"
        if cell.host_fault.is_update and not has_release():
            return "the history doesn't reach back to the previous release"
        return ""

    async def _one(self, cell: Cell) -> None:
        try:
            mesh = await self._mesh_for(cell)
            await mesh.wire.capture(self._folder / CAPTURE)
            verdict = await Trial(mesh, cell, self._seed, self._crowd).run()
        except Exception as error:  # any error fails this cell, and the next cell gets a new mesh
            broken = f"{type(error).__name__}: {error}"
            verdict = Verdict(cell=cell.name, seed=self._seed, means=self._grounds.means, broken=(broken,))
        if verdict.broken:
            await self._keep(cell)
            await self._drop_mesh()
        self._verdicts.append(verdict)
        self._results.add(verdict)
        self._says(self._place + line_of(verdict))
        for promise in verdict.broken[:20]:
            self._says(f"    {promise}")

    async def _mesh_for(self, cell: Cell) -> Mesh:
        fault, grounds = cell.host_fault, self._grounds
        # A node on a tmpfs stops counting toward quorum while it is stopped, because its data might be lost.
        kind = cell.size, grounds.has_disks and not fault.is_rolling, fault.is_update
        if self._mesh is None or self._mesh_kind != kind:
            await self._drop_mesh()
            self._meshes += 1
            folder = self._folder / f"mesh-{self._meshes}"
            folder.mkdir(parents=True)
            self._mesh = Mesh(
                cell.size, folder, means=grounds.means, seed=self._seed, has_disks=kind[1], bug=self._bug,
                release=PREVIOUS if fault.is_update else "",
            )  # fmt: skip
            # After this cell, the nodes run the current version.
            self._mesh_kind = *kind[:2], False
            took_s = await self._mesh.start()
            self._says(f"{cell.size} hosts, joined by {grounds.means}, found each other in {took_s:.1f} s")
        return self._mesh

    async def _drop_mesh(self) -> None:
        if self._mesh is not None:
            await self._mesh.close()
            shutil.rmtree(self._mesh.folder, ignore_errors=True)
            self._mesh = None

    async def _keep(self, cell: Cell) -> None:
        """Saves the capture, the calls and all logs of a failed cell."""
        assert self._mesh is not None
        with contextlib.suppress(RuntimeError, OSError):  # the process that writes it may be what failed
            await self._mesh.wire.capture(None)
        kept = self._folder / f"{FAILED}{cell.name}"
        kept.mkdir(exist_ok=True)
        for path in [self._folder / CAPTURE, self._mesh.folder / CALLS, *logs_of(self._mesh.hosts)]:
            if path.exists():
                shutil.copy(path, kept / path.name)
        self._says(f"{cell.name}: logs and capture are in {kept}")


def line_of(verdict: Verdict) -> str:
    """Formats a cell's result as one line."""
    happened = " ".join(f"{kind}={number}" for kind, number in verdict.network.items())
    befell = f"; {verdict.victim}: {verdict.befell}" if verdict.victim else ""
    restart = f", restarted in {verdict.restart_s} s" if verdict.restart_s is not None else ""
    return (
        f"{verdict.cell}: {'FAILED' if verdict.broken else 'ok'} seed={verdict.seed} frames: {happened}{befell}; "
        f"calls={verdict.calls} "
        f"acknowledged={verdict.acknowledged} failed={verdict.failed} unknown={verdict.unknown} "
        f"asked={verdict.asked} lost={verdict.lost} deaths={verdict.deaths} converged={verdict.converged_s} s "
        f"members={verdict.members_s} s{restart}"
    )
