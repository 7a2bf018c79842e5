"""`crdtmesh once`: runs a command at most once in the whole mesh.

The claim is an agreed value, and its write is acknowledged before the command begins. So a machine that dies over the
command leaves a claim behind, and nobody runs it again by mistake. Its exit code is written into the same value.

A process that is killed just before the command begins leaves a claim, too. A claim that expires until then, as a lock
does, would not help: it takes a second write to make it last, and a kill behind that one leaves the same.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import secrets
import shutil
import signal
import socket
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

import click

from crdtmesh.cli.support.client import client_command, split_name, ttl_s
from crdtmesh.cli.support.tables import echo
from crdtmesh.common.terminal_text import visible
from crdtmesh.errors import ConfigError

if TYPE_CHECKING:
    from crdtmesh.crdts.core.values import PlainValue
    from crdtmesh.sdk.client.client import Client
    from crdtmesh.sdk.entries.swaps import Swapped

KEY_PREFIX: Final = "once/"
"""Begins the keys of claims, so that an actor of the same name is another entry."""

# Tries to write a claim, all within the command's timeout: one with an unknown outcome is repeated under its id.
_ATTEMPTS: Final = 3

_GIVING_BACK_S: Final = 2.0

# The node may restart while the command ends, as in an upgrade. Without its exit code --retry has nothing to go by.
_RECORD_TIMEOUT_S: Final = 60.0
_RECORD_RETRY_S: Final = 0.25


@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("name", metavar="[SYSTEM/]NAME")
@click.argument("command_line", metavar="-- COMMAND [ARGUMENT]...", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option("--retry", is_flag=True, help="Run the command again if its earlier run failed.")
@click.option(
    "--ttl",
    default="30d",
    show_default=True,
    metavar="TIME",
    help=("How long the claim is remembered, or never to remember it forever."),
)
@client_command
async def command(
    client: Client, *, output: str, name: str, command_line: tuple[str, ...], retry: bool, ttl: str
) -> None:
    """Run a command at most once in the whole cluster.

    crdtmesh once jobs/nightly/$(date +%F) -- ./job

    The name is claimed before the command starts, so the command is not repeated even if its machine crashes. The exit
    code is the command's. If the name is already claimed, one line is printed on standard error and the exit code is 0.
    A command that failed runs again only with --retry.
    """
    system, job = split_name(name)
    if shutil.which(command_line[0]) is None:
        raise ConfigError(f"COMMAND: no program {command_line[0]!r:.64} can be run here")
    claims = _Claims(client, system, job, ttl_s(ttl))
    claim = {
        "by": f"{socket.gethostname()}/{os.getpid()}/{secrets.token_hex(8)}",
        "began": _now(),
    }
    before: PlainValue = None
    try:
        written = await claims.write(before, claim)
        if retry and not written.applied and _has_failed(written.value):
            before = written.value
            written = await claims.write(before, claim)
    except asyncio.CancelledError:  # by Ctrl-C, while a majority was waited for
        await claims.give_back(claim, before)
        raise
    if not written.applied:
        _tell(f"{system}/{job}", written.value, output, is_retried=retry)
        return
    try:
        code = await _run(command_line)
    except OSError as error:
        await claims.give_back(claim, before)  # nothing has run
        raise ConfigError(f"COMMAND: {command_line[0]!r:.64} can't be run: {error.strerror}") from None
    await _record_exit(claims, claim, code)
    raise SystemExit(code)


class _Claims:
    """The claim of a job: an agreed value that names its runner, and later its exit code."""

    def __init__(self, client: Client, system: str, job: str, ttl: float | None) -> None:
        self._client, self._ttl = client, ttl
        self._key = system, KEY_PREFIX + job

    async def write(self, expected: PlainValue, value: PlainValue) -> Swapped[Any]:
        """Replaces the expected value, and only that.

        Raises:
            CallError: no majority answered. The value may have been written nevertheless.
        """
        from crdtmesh.sdk.errors import CallError

        operation_id = secrets.token_hex(16)
        for attempts_left in reversed(range(_ATTEMPTS)):
            try:
                return await self._client.state.compare_and_set(
                    *(*self._key, expected, value),
                    ttl=None if value is None else self._ttl,
                    operation_id=operation_id,
                    timeout=self._client.timeout / _ATTEMPTS,
                )
            except CallError as error:
                if not attempts_left:
                    if error.outcome == "unknown":
                        hint = f"if the name stays claimed: crdtmesh state delete {'/'.join(self._key)}"
                        raise type(error)(f"{error}; {hint}", outcome="unknown") from None
                    raise
        raise AssertionError("the last try returns or raises")

    async def give_back(self, claim: PlainValue, before: PlainValue) -> None:
        """Puts back the value that a claim replaced, if the claim was written and the mesh can be reached."""
        from crdtmesh.sdk.errors import CallError

        with contextlib.suppress(CallError, TimeoutError):
            async with asyncio.timeout(_GIVING_BACK_S):
                await self.write(claim, before)


async def _run(command_line: tuple[str, ...]) -> int:
    """Runs a command to its end, and passes SIGTERM and SIGHUP on to it."""
    process: asyncio.subprocess.Process | None = None
    told: list[signal.Signals] = []

    def tell(number: signal.Signals) -> None:
        told.append(number)
        if process is not None:
            process.send_signal(number)

    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:  # `nohup` has the latter ignored
            loop.add_signal_handler(number, tell, number)
    # The terminal sends Ctrl-C to the command, too; this process has yet to write its exit code into the claim.
    loop.add_signal_handler(signal.SIGINT, lambda: None)
    process = await asyncio.create_subprocess_exec(*command_line)
    for number in told:  # came before the process was there
        process.send_signal(number)
    code = await process.wait()
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        loop.remove_signal_handler(number)
    return code if code >= 0 else 128 - code  # as shells report a signal


async def _record_exit(claims: _Claims, claim: Mapping[str, str], code: int) -> None:
    from crdtmesh.sdk.errors import CallError

    clock = asyncio.get_running_loop().time
    until, is_told = clock() + _RECORD_TIMEOUT_S, False
    ended: dict[str, PlainValue] = {**claim, "ended": _now(), "exit": code}
    while True:
        try:
            await claims.write(claim, ended)
        except CallError as error:
            why = f"the command has ended with {code}, and its exit code could not be recorded: {visible(str(error))}"
            if clock() >= until:
                echo(why, err=True)
                return
            if not is_told:
                is_told = True
                echo(f"{why}; trying for {_RECORD_TIMEOUT_S:g} s", err=True)
            await asyncio.sleep(_RECORD_RETRY_S)
        else:
            return


def _has_failed(value: object) -> bool:
    return isinstance(value, Mapping) and value.get("exit", 0) != 0


def _tell(name: str, value: object, output: str, *, is_retried: bool) -> None:
    """Prints the claim of another runner on standard error, since standard output is the command's."""
    found = value if isinstance(value, Mapping) else {}
    if output == "json":
        click.echo(json.dumps({"ran": False, **found}), err=True)
        return
    host = str(found.get("by", "somebody")).partition("/")[0]
    if "exit" not in found:
        hint = (
            f"; if it never ends: crdtmesh state delete {name.replace('/', f'/{KEY_PREFIX}', 1)}" if is_retried else ""
        )
        echo(f"{name} was begun on {host} at {found.get('began')}{hint}", err=True)
    elif found["exit"] == 0:
        echo(f"{name} was done on {host} at {found['ended']}", err=True)
    else:
        hint = "" if is_retried else "; --retry runs it again"
        echo(f"{name} failed on {host} at {found['ended']} with exit code {found['exit']}{hint}", err=True)


def _now() -> str:
    return datetime.now(UTC).astimezone().isoformat(timespec="seconds")
