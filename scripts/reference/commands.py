"""Generates the reference of settings and commands from their `--help` texts."""

from __future__ import annotations

import dataclasses
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import click

from crdtmesh.cli.main import cli
from crdtmesh.cli.support.options import config_options
from crdtmesh.config.settings import ENVIRONMENT_PREFIX, NodeConfig
from crdtmesh.config.sources import SPAWN_VARIABLES
from reference.markdown import code, table

_DEFAULT: Final = re.compile(r"\s*Default: (?P<default>.+?)\.$")


# An option that this many commands share is described once.
_COMMON_FROM: Final = 3

_SETTINGS: Final = f"""
Each setting is a key in `crdtmesh.toml`, a flag and an environment variable, such as `data_dir`, `--data-dir` and
`{ENVIRONMENT_PREFIX}DATA_DIR`.
"""

_TAKE_SETTINGS: Final = {"crdtmesh up", "crdtmesh config show"}


class _Option(NamedTuple):
    """A row of a table of options."""

    usage: str
    meaning: str
    default: str

    @property
    def flag(self) -> str:
        return self.usage.strip("`").split()[0]


def settings() -> str:
    """Returns the page of all settings."""

    @click.command()
    @config_options
    def up() -> None:
        pass

    options = {option.name: option for option in up.params if isinstance(option, click.Option)}
    rows = [
        (f"`{each.name}`", *_split_default(options[each.name].help or "")) for each in dataclasses.fields(NodeConfig)
    ]
    assert all(
        options[each.name].opts[0] == f"--{each.name.replace('_', '-')}" for each in dataclasses.fields(NodeConfig)
    )
    spawn = ((f"`{variable}`", f"`{key}`") for variable, key in SPAWN_VARIABLES.items())
    return "\n".join(
        (
            _SETTINGS,
            table(("setting", "meaning", "default"), rows),
            "## Spawn's variables\n",
            table(("variable", "setting"), spawn),
        )
    )


def commands() -> str:
    """Returns the page of all commands."""
    found = dict(_walk(cli, "crdtmesh"))
    options = {path: _options(path, command) for path, command in found.items()}
    common = _common(option for each in options.values() for option in each)
    parts = ["## Common options\n\nEach command lists those that it accepts.\n", _table(common)]
    for path, command in found.items():
        usage = " ".join([path, *(_metavar(param) for param in _arguments(command))])
        parts.append(f"## `{usage}`\n\n{_help(command)}\n")
        if path in _TAKE_SETTINGS:
            parts.append("The command accepts a flag for every [setting](settings.md).\n")
        if own := [option for option in options[path] if option not in common]:
            parts.append(_table(own))
        if shared := [option.flag for option in options[path] if option in common]:
            parts.append(f"[Common options](#common-options): {code(shared)}\n")
    return "\n".join(parts)


def _options(path: str, command: click.Command) -> list[_Option]:
    found = [
        _Option(f"`{_spelled(option)}`", *_split_default(option.help or "", option))
        for option in command.params
        if isinstance(option, click.Option)
    ]
    return [option for option in found if path not in _TAKE_SETTINGS or option.flag in {"--config", "--format"}]


def _common(options: Iterable[_Option]) -> list[_Option]:
    """Returns the options that many commands share. Of a flag with several meanings, it takes the most frequent."""
    by_flag: dict[str, _Option] = {}
    for option, count in Counter(options).most_common():
        if count >= _COMMON_FROM:
            by_flag.setdefault(option.flag, option)
    return list(by_flag.values())


def _table(options: Iterable[_Option]) -> str:
    return table(("option", "meaning", "default"), options)


def _walk(command: click.Command, path: str) -> Iterator[tuple[str, click.Command]]:
    if not isinstance(command, click.Group):
        yield path, command
        return
    context = _context(command)
    for name in command.list_commands(context):
        found = command.get_command(context, name)
        assert found is not None
        yield from _walk(found, f"{path} {name}")


def _context(command: click.Command) -> click.Context:
    return click.Context(command, info_name=command.name)


def _arguments(command: click.Command) -> list[click.Argument]:
    return [param for param in command.params if isinstance(param, click.Argument)]


def _help(command: click.Command) -> str:
    """Returns a command's help text, with its examples as code blocks."""
    paragraphs = (" ".join(paragraph.split()) for paragraph in (command.help or "").split("\n\n"))
    return "\n\n".join(f"    {each}" if _is_example(each) else each for each in paragraphs)


def _is_example(paragraph: str) -> bool:
    return paragraph.startswith("crdtmesh ") and not paragraph.endswith(".")


def _spelled(option: click.Option) -> str:
    name = max(option.opts, key=len)
    return name if option.is_flag else f"{name} {_metavar(option)}"


def _metavar(param: click.Parameter) -> str:
    """Returns a parameter's placeholder. Click's own method for this differs between its versions."""
    if param.metavar is not None:
        return param.metavar.replace("|", " or ")
    if isinstance(param, click.Argument):
        assert param.name is not None
        return param.name.upper() if param.required else f"[{param.name.upper()}]"
    if isinstance(param.type, click.Choice):
        return " or ".join(param.type.choices)
    return param.type.name.upper().removesuffix(" RANGE")


def _split_default(text: str, option: click.Option | None = None) -> tuple[str, str]:
    found = _DEFAULT.search(text)
    if found is not None:
        return text[: found.start()], found["default"]
    if option is not None and option.show_default and option.default is not None:
        return text, str(option.default)
    return text, ""
