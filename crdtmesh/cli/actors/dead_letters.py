"""Selects the dead letters that `crdtmesh calls retry` and `crdtmesh calls drop` change in bulk."""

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

_OPTIONS: Final = (
    click.argument("ids", metavar="[ID]...", nargs=-1),
    click.option("--system", default="", help="Select the dead letters for this system, such as a remote system."),
    click.option("--actor", default="", metavar="[SYSTEM/]NAME", help="Select those for this actor or template."),
    click.option("--action", default="", help="Select those for this action."),
    click.option("--all", "everything", is_flag=True, help="Select all dead letters."),
    click.option("--dry-run", is_flag=True, help="List the selected dead letters, and change nothing."),
)


def selection_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds the parameters that are the fields of `Selection`."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


class Selection(NamedTuple):
    """Either ids, or filters that a dead letter must all match."""

    ids: tuple[str, ...]
    system: str
    actor: str
    action: str
    everything: bool
    dry_run: bool

    def check(self) -> None:
        """Raises `click.UsageError` unless there are either ids or filters."""
        has_filter = bool(self.system or self.actor or self.action or self.everything)
        if self.ids and (has_filter or self.dry_run):
            raise click.UsageError("ids cannot be combined with --system, --actor, --action, --all or --dry-run")
        if not (self.ids or has_filter):
            raise click.UsageError("Missing argument 'ID...', or one of --system, --actor, --action and --all")

    async def dead_letters(self, client: Client, *, need_arguments: bool) -> list[KeptCall]:
        """Returns the selected dead letters, oldest first. With `need_arguments`, only those that can be retried."""
        from crdtmesh.sdk.client.kept_calls import read_call
        from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import ListKeptCallsRequest

        system = system_name(self.system) if self.system else ""
        actor = f"{system}/{self.actor}" if system and self.actor and "/" not in self.actor else self.actor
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
