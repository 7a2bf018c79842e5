"""The host of `embedded(actors="MODULE:SYSTEM")`, which is replaced when a program arrives with changed code.

The host belongs to the node, which outlives a restart of its program. So each program that attaches has the node
compare the files that the host has imported with those that the program would import. As with `up --reload`, the old
host is asked to leave only after the new host has loaded its actors and reached the node.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from crdtmesh.embedding.program import Program
from crdtmesh.node.actors.host_process import HostProcess, process_options
from crdtmesh.node.background import end_task
from crdtmesh.sdk.host.reporting_host import ReportingHost, forget_bytecode
from crdtmesh.sdk.host.reports import digest_of

# How long new code may take to load. The limit lets a later program replace code whose import hangs.
_LOAD_TIMEOUT_S: Final = 300.0
# The time that a replaced host gets beyond its drain timeout, to leave its lifespan and exit.
_EXIT_TIMEOUT_S: Final = 5.0
# A host whose definitions conflicted with those of its predecessor retries its registration within two seconds.
_REGISTER_TIMEOUT_S: Final = 5.0


class ProgramHost(HostProcess):
    """Keeps a host running with the interpreter, search path and environment of the program that brought its code."""

    def __init__(self, program: Program, actors: str, **options: Any) -> None:
        super().__init__(actors, **options)
        self._program = program
        self._actors = actors
        self._follows_files = options["follows_files"]
        self._root = program.root_of(actors)
        self._current: ReportingHost | None = None
        # Held while a host starts or is replaced, so that workers that start together cause one replacement.
        self._starting = asyncio.Lock()
        self._updates: set[asyncio.Task[Any]] = set()

    async def update(self, program: Program) -> bool:
        """Replaces the host if a program has other code. Returns False if that code failed, and the old host stays."""
        task = asyncio.current_task()
        assert task is not None
        self._updates.add(task)
        try:
            async with self._starting:
                return await self._update(program)
        except OSError:  # the new host could not be started, or timed out
            return False
        finally:
            self._updates.discard(task)

    async def stop(self, *, waited_s: float = 0.0) -> None:
        """Ends a replacement that is in progress, and stops the host."""
        for task in list(self._updates):
            await end_task(task)
        await super().stop(waited_s=waited_s)

    async def _update(self, program: Program) -> bool:
        old, root = self._current, program.root_of(self._actors)
        if old is None:
            return True
        if root is None:  # the program only names the actors, or an import hook finds them
            program, root = self._program, self._root
        changed = await asyncio.to_thread(changed_files, dict(old.files), self._root, root)
        if not changed:
            # For the next restart: the earlier folder may be deleted, and a failing host may need the new environment.
            if root != self._root or old.process.returncode is not None:
                self._program = program
            return True
        forget_bytecode(changed)
        new = await self._load(program)
        if new is None:
            return False
        self._program, self._root = program, root
        self._current, self._child = new, new.process
        old.leave()
        await self._await_exit(old.process, self._stop_timeout_s + _EXIT_TIMEOUT_S)
        with contextlib.suppress(TimeoutError):  # another node has a conflicting definition, which `status` shows
            await asyncio.wait_for(new.registered.wait(), _REGISTER_TIMEOUT_S)
        return True

    async def _load(self, program: Program) -> ReportingHost | None:
        """Starts another host, and returns it once the node has responded to its registration; None if it failed."""
        new = await ReportingHost.start(_command_for(program, self._command), (), **_options_for(program))
        try:
            return new if await asyncio.wait_for(new.verdict, _LOAD_TIMEOUT_S) else None
        except BaseException:
            new.leave()
            raise

    async def _start_child(self) -> asyncio.subprocess.Process:
        async with self._starting:
            if self._child is not None and self._child.returncode is None:
                return self._child  # a replacement has arrived during the pause after a crash
            return await super()._start_child()

    async def _spawn(self, command: Sequence[str], passed: Sequence[int]) -> asyncio.subprocess.Process:
        command, options = _command_for(self._program, command), _options_for(self._program)
        if self._follows_files:  # `reload=True` replaces the host by itself
            return await asyncio.create_subprocess_exec(*command, pass_fds=passed, **options)
        self._root = self._program.root_of(self._actors)
        self._current = await ReportingHost.start(command, passed, **options)
        return self._current.process


def changed_files(imported: Mapping[str, str], old_root: Path | None, new_root: Path | None) -> list[str]:
    """Returns the files whose contents differ from what a host has imported.

    Args:
        imported: the digests of the host's files, by path.
        old_root, new_root: where the host and the program find the actors. Each release may have its own folder.
    """
    changed = []
    for name, digest in imported.items():
        path = Path(name)
        if old_root and new_root and path.is_relative_to(old_root):
            path = new_root / path.relative_to(old_root)
        if digest_of(str(path)) != digest:
            changed.append(str(path))
    return changed


def _command_for(program: Program, command: Sequence[str]) -> list[str]:
    _, *arguments = command
    return [program.python, *arguments, "--search-path", json.dumps(program.path)]


def _options_for(program: Program) -> dict[str, Any]:
    return {**process_options(program.environment), "cwd": program.folder or None}
