"""The selectors of `crdtmesh calls`, and the dead letters that they choose."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

import click

from crdtmesh.cli.support.client import system_name
from crdtmesh.cli.support.tables import echo

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client
    from crdtmesh.sdk.client.kept_calls import KeptCall

# How the reason of a dead letter ends if it was stored without its argument (`runtime.durable.dead_letters`).
_LACKS_ARGUMENT: Final = ("(its arguments were too large to store)", "(too long to be kept with its arguments)")

DEAD: Final = "dead"
"""The value of `--phase` for dead letters."""

_SELECTORS: Final = (
    click.option("--system", help="Select the work for this system, such as a remote system."),
    click.option("--actor", metavar="[SYSTEM/]NAME", help="Select the work for this actor or template."),
    click.option("--action", help="Select the work for this action."),
)


def selector_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds `--system`, `--actor` and `--action`."""
    for option in reversed(_SELECTORS):
        command = option(command)
    return command


def selection_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds the parameters that are the fields of `Selection`, except `--phase`."""
    command = click.option("--dry-run", is_flag=True, help="List what is selected, and change nothing.")(command)
    command = click.option("--all", "everything", is_flag=True, help="Select the work for all actors.")(command)
    return click.argument("ids", metavar="[ID]...", nargs=-1)(selector_options(command))


class Selection(NamedTuple):
    """Either ids, or filters that a task must all match. An option that was not given is None."""

    ids: tuple[str, ...] = ()
    system: str | None = None
    actor: str | None = None
    action: str | None = None
    everything: bool = False
    dry_run: bool = False
    phase: str | None = None

    def check(self) -> None:
        """Raises `click.UsageError` unless there are either ids or filters."""
        has_filter = bool(self.system or self.actor or self.action or self.everything)
        if self.ids and (has_filter or self.dry_run):
            raise click.UsageError("ids cannot be combined with --system, --actor, --action, --all or --dry-run")
        if not (self.ids or has_filter):
            raise click.UsageError("Missing argument 'ID...', or one of --system, --actor, --action and --all")
        if self.ids and self.phase:
            raise click.UsageError("ids cannot be combined with --phase")
        self.check_empty()

    def check_empty(self, *, is_strict: bool = False) -> None:
        """Warns about an empty selector, as from an unset shell variable, because it widens the selection.

        Raises:
            click.UsageError: it comes with `--phase`, or `is_strict` is set.
        """
        for option, value in {"--system": self.system, "--actor": self.actor, "--action": self.action}.items():
            if value == "" and (self.phase or is_strict):
                raise click.UsageError(f"{option} is empty; give a name, or leave the option out")
            if value == "":
                echo(f"warning: {option} is empty, so it does not narrow the selection", err=True)

    async def dead_letters(self, client: Client, *, need_arguments: bool) -> list[KeptCall]:
        """Returns the selected dead letters, oldest first. With `need_arguments`, only those that can be retried."""
        from crdtmesh.sdk.client.kept_calls import read_call
        from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import ListKeptCallsRequest

        system = system_name(self.system) if self.system else ""
        actor = f"{system}/{self.actor}" if system and self.actor and "/" not in self.actor else self.actor or ""
        # The node knows the earlier names of a renamed actor, but needs its system for that.
        bare_name = "" if "/" in actor else actor
        request = ListKeptCallsRequest(phase="given up", actor="" if bare_name else actor, action=self.action)
        listed: list[KeptCall] = []
        while page := (await client.unary("Actors.KeptCalls", request, None)).calls:
            listed += map(read_call, page)
            request.offset = len(listed)
        letters = [
            letter
            for letter in reversed(listed)
            # Rows of the kind "event" are a projection's records of missed events.
            if letter.kind != "event"
            and system in ("", letter.system)
            and bare_name in ("", letter.actor, letter.parent)
        ]
        usable = [letter for letter in letters if not (need_arguments and letter.reason.endswith(_LACKS_ARGUMENT))]
        if len(usable) < len(letters):
            echo(f"{len(letters) - len(usable)} left out, because their arguments were too large to store", err=True)
        return usable
