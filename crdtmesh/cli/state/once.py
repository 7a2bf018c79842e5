"""`crdtmesh once`: runs a command at most once in the whole mesh.

The claim is a linearizable register, and its write is acknowledged before the command starts. If the machine dies
during the command, the claim remains, so nobody runs the command again by mistake. The exit code is later written into
the same register.

A process that is killed just before the command starts also leaves a claim. A provisional claim that expires like a
lock would not help: making it permanent takes a second write, and a kill right after that write has the same effect.
"""

import asyncio
import contextlib
import json
import os
import secrets
import shlex
import shutil
import signal
import socket
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

import click

from crdtmesh.cli.support.client import client_command, split_name, ttl_s
from crdtmesh.cli.support.padded_columns import echo
from crdtmesh.cli.support.wrappers import WrapperCommand
from crdtmesh.common.operating_system import handling_signals, termination_signals
from crdtmesh.common.terminal_text import visible
from crdtmesh.errors import ConfigError
lazy from crdtmesh.crdts.core.values import PlainValue
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.entries.swaps import Swapped
lazy from crdtmesh.sdk.errors import CallError

KEY_PREFIX: Final = "once/"
"""Prefix of the keys of claims, which keeps them apart from an actor of the same name."""

# Attempts to write a claim, all within `--timeout`. They share an operation id, so retrying an unknown outcome is safe.
_ATTEMPTS: Final = 3

_GIVING_BACK_S: Final = 2.0

# How long to keep trying to record the exit code, which --retry depends on. The node may be restarting for an upgrade.
_RECORD_TIMEOUT_S: Final = 60.0
_RECORD_RETRY_S: Final = 0.25


@click.command(name="once", cls=WrapperCommand)
@click.argument("name", metavar="[SYSTEM/]NAME")
@click.argument("command_line", metavar="-- COMMAND [ARGUMENT]...", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option("--retry", is_flag=True, help="Run the command again if its earlier run failed.")
@click.option(
    "--ttl",
    default="30d",
    show_default=True,
    metavar="TIME",
    help=("When the claim expires, such as 12h or 7d, or never."),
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
    if not job:  # all scripts with this mistake would share one claim, and only the first of them would run
        raise ConfigError("NAME: expected a name, got an empty text; is a variable not set?")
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
    except asyncio.CancelledError:  # Ctrl-C while waiting for a majority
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
    """The claim for one name: a linearizable register that records who runs the command, and later its exit code."""

    def __init__(self, client: Client, system: str, job: str, ttl: float | None) -> None:
        self._client, self._ttl = client, ttl
        self._key = system, KEY_PREFIX + job

    async def write(self, expected: PlainValue, value: PlainValue) -> Swapped[Any]:
        """Writes the value if the register holds `expected` (compare-and-set).

        Raises:
            CallError: all attempts failed, for example without a majority. Its outcome is unknown if that of any
                attempt was, because the value may then have been written.
        """
        operation_id = secrets.token_hex(16)
        may_be_written = False
        for attempts_left in reversed(range(_ATTEMPTS)):
            try:
                return await self._client.state.compare_and_set(
                    *(*self._key, expected, value),
                    ttl=None if value is None else self._ttl,
                    operation_id=operation_id,
                    timeout=self._client.timeout / _ATTEMPTS,
                )
            except CallError as error:
                may_be_written = may_be_written or error.outcome == "unknown"
                if not attempts_left:
                    if may_be_written:
                        hint = f"if the name stays claimed: crdtmesh state delete {shlex.quote('/'.join(self._key))}"
                        raise type(error)(f"{error}; {hint}", outcome="unknown") from None
                    raise
        raise AssertionError("the last attempt returns or raises")

    async def give_back(self, claim: PlainValue, before: PlainValue) -> None:
        """Restores the value that a claim replaced, if the claim was written and the mesh is reachable."""
        with contextlib.suppress(CallError, TimeoutError):
            async with asyncio.timeout(_GIVING_BACK_S):
                await self.write(claim, before)


async def _run(command_line: tuple[str, ...]) -> int:
    """Runs a command and returns its exit code. Forwards SIGTERM and SIGHUP to it."""
    process: asyncio.subprocess.Process | None = None
    early: list[int] = []

    def forward(number: int) -> None:
        if number == signal.SIGINT:  # the terminal sends it to the command too, whose exit code must still be recorded
            return
        if process is None:
            early.append(number)
        else:
            process.send_signal(number)

    with handling_signals(asyncio.get_running_loop(), (*termination_signals(), signal.SIGINT), forward):
        process = await asyncio.create_subprocess_exec(*command_line)
        for number in early:
            process.send_signal(number)
        code = await process.wait()
    return code if code >= 0 else 128 - code  # as shells report a signal


async def _record_exit(claims: _Claims, claim: Mapping[str, str], code: int) -> None:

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
    """Reports who has already claimed this name, on standard error because standard output is the command's."""
    found = value if isinstance(value, Mapping) else {}
    if output == "json":
        click.echo(json.dumps({"ran": False, **found}), err=True)
        return
    host = str(found.get("by", "somebody")).partition("/")[0]
    if "exit" not in found:
        key = shlex.quote(name.replace("/", f"/{KEY_PREFIX}", 1))
        hint = f"; if it never ends: crdtmesh state delete {key}" if is_retried else ""
        echo(f"{name} was begun on {host} at {found.get('began')}{hint}", err=True)
    elif found["exit"] == 0:
        echo(f"{name} was done on {host} at {found['ended']}", err=True)
    else:
        hint = "" if is_retried else "; --retry runs it again"
        echo(f"{name} failed on {host} at {found['ended']} with exit code {found['exit']}{hint}", err=True)


def _now() -> str:
    return datetime.now(UTC).astimezone().isoformat(timespec="seconds")
