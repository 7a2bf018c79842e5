"""`crdtmesh lock`: runs a command while it holds a lock, as `flock` does on one machine."""

import asyncio
import contextlib
import os
import signal
from typing import Final

import click

from crdtmesh.cli.support.client import client_command, fail, seconds, seconds_or_zero, split_name
from crdtmesh.cli.support.wrappers import WrapperCommand
from crdtmesh.common.operating_system import handling_signals, termination_signals
from crdtmesh.errors import ConfigError
lazy from crdtmesh.cli.state.process_tree import new_tree
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.errors import LockLost, LockTaken

TOKEN_VARIABLE: Final = "CRDTMESH_LOCK_TOKEN"  # noqa: S105 - the name of a variable


@click.command(name="lock", cls=WrapperCommand)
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
    system, lock = split_name(name)
    wait_s = None if wait is None else seconds_or_zero("--wait", wait)
    try:
        async with client.lock(system, lock, ttl=seconds("--ttl", ttl), wait=wait_s) as token:
            code = await _run(command_line, token)
    except (LockLost, LockTaken) as error:
        fail(str(error), output=output)
    raise SystemExit(code)


async def _run(command_line: tuple[str, ...], token: int) -> int:
    """Runs a command and returns its exit code. Terminates it on cancellation, SIGTERM or SIGHUP."""
    tree = new_tree()
    environment = {**os.environ, TOKEN_VARIABLE: str(token), tree.marker: "1"}
    is_ending = False

    def end(_: int) -> None:
        nonlocal is_ending
        is_ending = True
        tree.send(signal.SIGTERM)

    with handling_signals(asyncio.get_running_loop(), termination_signals(), end), contextlib.closing(tree):
        try:
            process = await asyncio.create_subprocess_exec(*command_line, env=environment)
        except OSError as error:
            raise ConfigError(f"COMMAND: {command_line[0]!r:.64} can't be run: {error.strerror}") from None
        try:
            tree.add(process.pid)
            if is_ending:  # a signal arrived before the process existed
                tree.send(signal.SIGTERM)
            code = await tree.wait(process)
        finally:
            await tree.end(process)
    return code if code >= 0 else 128 - code  # as shells report a signal
