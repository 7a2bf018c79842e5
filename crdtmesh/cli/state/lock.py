"""`crdtmesh lock`: runs a command while it holds a lock, as `flock` does on one machine."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import os
import signal
import sys
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

import click

from crdtmesh.cli.state import process_tree
from crdtmesh.cli.state.process_tree import ENDING_S, children, tell
from crdtmesh.cli.support.client import client_command, fail, seconds, split_name
from crdtmesh.errors import ConfigError

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client

TOKEN_VARIABLE: Final = "CRDTMESH_LOCK_TOKEN"  # noqa: S105 - the name of a variable

# SIGKILL is repeated at this interval, because a process may start children while it is being killed.
_KILL_AGAIN_S: Final = 0.1
_PR_SET_CHILD_SUBREAPER: Final = 36


@click.command(name="lock", context_settings={"ignore_unknown_options": True})
@click.argument("name", metavar="[SYSTEM/]NAME")
@click.argument("command_line", metavar="-- COMMAND [ARGUMENT]...", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option(
    "--ttl",
    default="15s",
    show_default=True,
    metavar="TIME",
    help=("Lease time: the lock expires if it is not renewed for this long."),
)
@click.option("--wait", metavar="TIME", help="How long to wait for the lock; 0 tries once. Default: no limit.")
@client_command
async def command(
    client: Client, *, output: str, name: str, command_line: tuple[str, ...], ttl: str, wait: str | None
) -> None:
    """Run a command while holding a distributed lock.

    crdtmesh lock shops/stocktaking --wait 1m -- ./count.sh

    The command gets its fencing token in $CRDTMESH_LOCK_TOKEN, and SIGTERM if the lock is lost. Its child processes end
    with it, including background processes. The exit code is the command's, or 1 if the lock was not acquired in time
    or was lost.
    """
    from crdtmesh.sdk.errors import LockLost, LockTaken

    system, lock = split_name(name)
    wait_s = None if wait is None else 0.0 if wait == "0" else seconds("--wait", wait)
    try:
        async with client.lock(system, lock, ttl=seconds("--ttl", ttl), wait=wait_s) as token:
            code = await _run(command_line, token)
    except (LockLost, LockTaken) as error:
        fail(str(error), output=output)
    raise SystemExit(code)


async def _run(command_line: tuple[str, ...], token: int) -> int:
    """Runs a command and returns its exit code. Terminates it on cancellation, SIGTERM or SIGHUP."""
    environment = {**os.environ, TOKEN_VARIABLE: str(token)}
    _adopt_orphans()
    guard = await _start_guard(token)
    # Not part of the command: the guard, and children of a program that runs this CLI in-process.
    others = frozenset(children(os.getpid()))
    is_ending = False

    def end() -> None:
        nonlocal is_ending
        is_ending = True
        tell(signal.SIGTERM, _started(others))

    loop = asyncio.get_running_loop()
    # Keep ignoring a signal that was ignored at the start, as SIGHUP is under `nohup`.
    heard = [each for each in (signal.SIGHUP, signal.SIGTERM) if signal.getsignal(each) is not signal.SIG_IGN]
    for each in heard:
        loop.add_signal_handler(each, end)
    try:
        try:
            process = await asyncio.create_subprocess_exec(*command_line, env=environment)
        except OSError as error:
            raise ConfigError(f"COMMAND: {command_line[0]!r:.64} can't be run: {error.strerror}") from None
        try:
            if is_ending:  # a signal arrived before the process existed
                end()
            code = await process.wait()
        finally:
            await _end(process, others)
    finally:
        guard.write(b"over")
        guard.close()
        for each in heard:
            loop.remove_signal_handler(each)
    return code if code >= 0 else 128 - code  # as shells report a signal


def _adopt_orphans() -> None:
    """Makes this process a subreaper, so that it adopts the command's orphaned descendants and can end them."""
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


async def _start_guard(token: int) -> asyncio.StreamWriter:
    """Starts the guard in its own session, and returns its input. The guard ends the command if this process dies."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-I", "-S", process_tree.__file__), stdin=asyncio.subprocess.PIPE, start_new_session=True
    )
    assert process.stdin is not None
    process.stdin.write(f"{TOKEN_VARIABLE}={token}\n".encode())
    return process.stdin


def _started(others: Collection[int]) -> list[int]:
    """Returns the process ids of the command and of its adopted orphans."""
    return [pid for pid in children(os.getpid()) if pid not in others]


async def _end(process: asyncio.subprocess.Process, others: Collection[int]) -> None:
    """Ends all remaining processes of the command: SIGTERM first, and SIGKILL after `ENDING_S`."""
    tell(signal.SIGTERM, _started(others))
    ended = asyncio.ensure_future(_ended(process, others))
    try:
        await asyncio.wait((ended,), timeout=ENDING_S)
    finally:
        while not ended.done():
            tell(signal.SIGKILL, _started(others))
            await asyncio.wait((ended,), timeout=_KILL_AGAIN_S)


async def _ended(process: asyncio.subprocess.Process, others: Collection[int]) -> None:
    """Returns when no process of the command is left."""
    await process.wait()

    def wait() -> None:
        # Read twice: /proc may omit a child while another child exits.
        while ours := _started(others) or _started(others):
            with contextlib.suppress(ChildProcessError):
                os.waitpid(ours[0], 0)

    await asyncio.to_thread(wait)
