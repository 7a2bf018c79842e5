"""Support for commands that call a node: connecting with a timeout, parsing arguments, and reporting errors."""

import asyncio
import functools
import json
import math
import os
import re
import sys
from collections.abc import Awaitable, Callable
from typing import Any, Final, NoReturn

import click

from crdtmesh.cli.quick_start import IMPORTS
from crdtmesh.cli.support.options import format_option, load_config
from crdtmesh.cli.support.padded_columns import echo
from crdtmesh.common.durations import duration_ms
from crdtmesh.common.terminal_text import visible
from crdtmesh.common.text_files import MARK, UnreadableText, decode
from crdtmesh.config.sources import own_endpoint
from crdtmesh.errors import ConfigError
lazy from crdtmesh.sdk.errors import NotConnected, NotTrusted
lazy from crdtmesh.sdk.transport.connect_failures import NodeTooOld, UnresolvedName
lazy from crdtmesh.sdk.transport.connection import open_channel

TIMEOUT_DEFAULT_S: Final = 10.0

ATTEMPT_S_MIN: Final = 0.5
"""Minimum timeout of a connection attempt, unless `--timeout` is shorter, so that the last attempt can succeed."""
SILENT_S_MIN: Final = 2.0
"""After a refused connection, a shorter timeout is not reported as a hung node, because this machine may be busy."""
TOLD_AFTER_S: Final = 1.0
"""After this long with refused connections, text output says that the command is waiting. The node may be starting."""

# One line of invalid JSON up to this length is quoted whole. Otherwise only the part around the error is quoted.
_SHOWN_WHOLE: Final = 64

# Typographic quotes, which word processors and web pages substitute for the quotes of JSON and the shell.
_TYPOGRAPHIC: Final = "\u201c\u201d\u201e\u201f\u2018\u2019\u201a\u00ab\u00bb"

_NEGATIVE: Final = re.compile(r"-[\d.].*")
_ZERO: Final = re.compile(r"0+(\.0+)? ?(ms|s|m|h|d)?")


parent_option: Final = click.option(
    "--parent", default="", metavar="TEMPLATE", help="The actor's template, if the entry is the state of an instance."
)
type_option: Final = click.option(
    "--type",
    "type_name",
    default="",
    help=("The CRDT type, such as PNCounter. Required if the key is new or has several types."),
)
operation_id_option: Final = click.option(
    "--operation-id", default="", help="Idempotency key: a retry with the same ID is applied only once."
)


class JsonCommand(click.Command):
    """A command with JSON arguments, for which `-5` is a number and not an option."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Prefixes positional negative numbers with a space, which JSON ignores. No option begins with a digit."""
        options = [each for each in self.params if isinstance(each, click.Option)]
        with_value = {name for option in options if not (option.is_flag or option.count) for name in option.opts}
        padded, is_option_value = [], False
        for arg in args:
            padded.append(f" {arg}" if not is_option_value and _NEGATIVE.fullmatch(arg) else arg)
            is_option_value = not is_option_value and arg in with_value
        return super().parse_args(ctx, padded)


class DefaultGroup(click.Group):
    """A group that runs its default subcommand if no subcommand is named."""

    def __init__(self, *arguments: Any, default: str, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self._default = default

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Inserts the default subcommand, unless a subcommand is named or the group's help is requested."""
        if not args or (args[0].startswith("-") and args[0] not in ctx.help_option_names):
            args = [self._default, *args]
        return super().parse_args(ctx, args)


def _timeout_s(text: str) -> float:
    """Parses `--timeout`: any number of seconds, or a duration with a unit."""
    try:
        return float(text)
    except ValueError:
        return duration_ms(text) / 1000


def client_command(function: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Turns an async function whose first argument is a connected client into a command.

    Adds `--endpoint`, `--timeout` and `--format`; the function gets the last one as `output`.
    """

    @click.option(
        "--endpoint",
        metavar="HOST:PORT|tls:HOST:PORT|unix:PATH",
        help="Address of the node. Default: $CRDTMESH_ENDPOINT, or the local node.",
    )
    @click.option(
        "--timeout",
        "timeout_s",
        type=_timeout_s,
        metavar="TIME",
        default=TIMEOUT_DEFAULT_S,
        show_default=True,
        help="Timeout in seconds, or with a unit: 500ms, 2m.",
    )
    @format_option
    @functools.wraps(function)
    def command(endpoint: str | None, timeout_s: float, output: str, **arguments: Any) -> None:
        asyncio.run(_call(function, endpoint or own_endpoint(), timeout_s, output, arguments))

    return command


def fail(message: str, *, output: str, **fields: str) -> NoReturn:
    """Ends the command with exit code 1 and one line on standard error."""
    if output == "json":
        click.echo(json.dumps({"error": message, **fields}), err=True)
    else:
        detail = ", ".join(f"{key}: {value}" for key, value in fields.items())
        echo(f"error: {visible(message)}" + (f" ({detail})" if detail else ""), err=True)
    raise SystemExit(1)


def split_name(name: str) -> tuple[str, str]:
    """Splits `SYSTEM/NAME`; without a slash the configured default system is meant."""
    system, slash, rest = name.partition("/")
    if not slash:
        return load_config({}).system, name
    if not system or not rest:
        raise ConfigError(f"expected SYSTEM/NAME, got {name!r:.64}")
    return system, rest


def split_prefix(text: str) -> tuple[str, str]:
    """Splits `[SYSTEM/][PREFIX]`. `depot/` is a whole system, `depot/x/` its keys that begin with `x/`."""
    return (text[:-1], "") if is_system(text) else split_name(text)


def is_system(text: str) -> bool:
    """Whether a text names a whole system, as `depot/` does."""
    return text.find("/") == len(text) - 1 > 0


def system_name(text: str) -> str:
    """Returns the system that an argument names. Accepts `depot/` too, because other commands require that form."""
    return text[:-1] if is_system(text) else text


def other_system(name: str) -> str:
    """Returns a hint on how to name a system if the name has none, and otherwise an empty string."""
    return "" if "/" in name else f"; in another system it is SYSTEM/{visible(name)}"


def load_json(text: str) -> Any:
    """Like `json.loads`, but does not turn a number such as `12e4567`, probably a hexadecimal id, into infinity.

    Raises:
        ConfigError: the text is JSON with such a number.
    """
    too_large = []

    def number(written: str) -> float:
        if math.isinf(parsed := float(written)):
            too_large.append(written)  # reported later, because the whole text may turn out not to be JSON
        return parsed

    value = json.loads(text, parse_float=number)
    if too_large:
        raise ConfigError(f"""{too_large[0]:.64} is too large for a number; a text is written '"{too_large[0]:.64}"'""")
    return value


def parse_json(text: str) -> Any:
    """Parses an argument as JSON.

    Raises:
        ConfigError: the text is not valid JSON, or has a number that is out of range; the message shows where.
    """
    bare = text.removeprefix(MARK)
    try:
        return load_json(bare)
    except json.JSONDecodeError as error:
        if len(bare) <= _SHOWN_WHOLE and "\n" not in bare:
            if bare.lstrip().startswith("{") and '"' not in bare:
                advice = "its keys need double quotes, which the shell removes outside single quotes"
                raise ConfigError(f"""expected JSON, got {bare!r} ({error.msg}); {advice}: '{{"a": 1}}'""") from None
            hint = json.dumps(bare.strip(_TYPOGRAPHIC).strip('"'), ensure_ascii=False)
            raise ConfigError(f"expected JSON, got {bare!r} ({error.msg}); a text is written '{hint}'") from None
        there = bare[max(0, error.pos - _SHOWN_WHOLE // 4) : error.pos + _SHOWN_WHOLE // 4]
        place = f"line {error.lineno}, column {error.colno}"
        raise ConfigError(f"expected JSON, got something else in {place}, at {there!r} ({error.msg})") from None
    except (ValueError, RecursionError) as error:
        raise ConfigError(f"expected JSON that can be read, got {text!r:.64} ({error!s:.128})") from None


def seconds(option: str, text: str) -> float:
    """Parses the duration of an option into seconds.

    Raises:
        ConfigError: the duration is invalid; the message names the expected format.
    """
    try:
        return duration_ms(text) / 1000
    except ValueError as error:
        raise ConfigError(f"{option}: {error}") from None


def seconds_or_zero(option: str, text: str) -> float:
    """Like `seconds`, but also accepts zero, with or without a unit."""
    return 0.0 if _ZERO.fullmatch(text.strip()) else seconds(option, text)


def ttl_s(text: str | None) -> float | None:
    """Parses `--ttl` into seconds. Returns None if it is absent, and 0 for `never`.

    Raises:
        ConfigError: the duration is invalid; the message names the expected format.
    """
    return None if text is None else 0 if text.strip().lower() == "never" else seconds("--ttl", text)


async def _call(
    function: Callable[..., Awaitable[None]], address: str, timeout_s: float, output: str, arguments: dict[str, Any]
) -> None:
    # gRPC logs each connection attempt, which would bury our own error message.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    with IMPORTS.uncollected():
        from crdtmesh.crdts.errors import CrdtError
        from crdtmesh.sdk.client.client import Client
        from crdtmesh.sdk.errors import CallError
        from crdtmesh.wire.payloads import PayloadError, UnreadableAnswer

    if address.startswith("tls:"):
        config = load_config({})
        # The SDK reads this variable. Setting it is safe, because this process runs only one command.
        os.environ.setdefault("CRDTMESH_AUTHORITY", str(config.authority or config.identity.authority))
    try:
        client = Client(address, timeout=timeout_s)
    except ValueError as error:
        raise ConfigError(f"{'--endpoint' if timeout_s > 0 else '--timeout'}: {error}") from None
    try:
        await _wait_for_node(address, timeout_s, is_told=output != "json")
        async with client:
            await function(client, output=output, **arguments)
    except CallError as error:
        fail(str(error), output=output, code=error.code, outcome=error.outcome)
    except UnreadableAnswer as error:
        fail(str(error), output=output, outcome="applied")
    except (CrdtError, PayloadError) as error:
        fail(str(error), output=output, outcome="not_applied")
    except ValueError as error:  # the SDK has refused an argument; nothing was sent
        raise ConfigError(str(error)) from error


_WHERE_NONE: Final = (
    "start a node with crdtmesh up, or select another with --endpoint (tls:HOST:PORT for a remote node)"
)
_WHERE_UNRESOLVED: Final = "check its spelling, or give the node's IP address in --endpoint"
_WHERE_SILENT: Final = "if the node hangs, kill and restart it; otherwise check for a firewall in between"


async def _wait_for_node(address: str, timeout_s: float, *, is_told: bool) -> None:
    """Returns when a node answers.

    Raises:
        CallError: no node answers in time, or it refuses this client.
    """
    loop = asyncio.get_running_loop()
    began_at = tried_at = loop.time()
    refusal: NotConnected | None = None
    while True:
        left_s = max(round(timeout_s - (tried_at - began_at), 2), min(timeout_s, ATTEMPT_S_MIN))
        try:
            channel = await open_channel(address, timeout_s=left_s)
        except NodeTooOld, NotTrusted:
            raise
        except NotConnected as error:
            now = loop.time()
            if now - tried_at < left_s - 0.005 or isinstance(error, UnresolvedName):  # timers may fire up to 5 ms early
                refusal = error
            elif refusal is None or left_s > SILENT_S_MIN:
                raise NotConnected(f"{error}; {_WHERE_SILENT}", outcome="not_applied") from None
            advice = _WHERE_UNRESOLVED if isinstance(refusal, UnresolvedName) else _WHERE_NONE
            if now - began_at >= timeout_s:
                raise NotConnected(f"{refusal}; {advice}", outcome="not_applied") from None
            if is_told and now - began_at >= TOLD_AFTER_S:
                is_told = False
                click.echo(f"{refusal}; waiting up to {timeout_s:g} s; {advice}", err=True)
            await asyncio.sleep(0.1)
            tried_at = loop.time()
        else:
            await channel.close()
            return


def read_input(*, first_line: bool = False) -> str:
    """Reads standard input as text, in any encoding that editors commonly use.

    Args:
        first_line: stop reading once the first line has arrived, because the sender may keep the input open. The result
            may include more than that line.

    Raises:
        ConfigError: standard input is closed, or is not text.
    """
    if sys.stdin is None:
        raise ConfigError("standard input: it is closed")
    try:
        return decode(_first_line(sys.stdin.buffer) if first_line else sys.stdin.buffer.read())
    except UnreadableText as error:
        raise ConfigError(f"standard input: {error}") from None


def _first_line(source: Any) -> bytes:
    data = b""
    while b"\n" not in data and (part := source.read1()):
        data += part
    return data
