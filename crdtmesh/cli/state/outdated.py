"""Warns that a command has shown states in an earlier format than the running release's."""

import contextlib
from collections import Counter
from collections.abc import Mapping, Sequence

from crdtmesh.cli.support.padded_columns import echo
from crdtmesh.common.terminal_text import visible
from crdtmesh.sdk.errors import CallError
lazy from crdtmesh.sdk.client.client import Client
lazy from crdtmesh.sdk.entries.read_values import decoded_state
lazy from crdtmesh.sdk.sql.declared_actors import declared_actor, migration_notice, owner_of, type_url_of
lazy from crdtmesh.sdk.state import StateEntry
lazy from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import ListActorsRequest


def warn_of_outdated(counts: Mapping[str, int], system: str) -> None:
    """Prints how many states of each actor await migration."""
    for owner, count in sorted(counts.items()):
        echo(f"warning: {visible(migration_notice(count, f'{system}/{owner}'))}", err=True)


async def warn_of_outdated_entries(client: Client, system: str, entries: Sequence[StateEntry]) -> None:
    """Warns of the entries that are printed as stored, although a running host would read them differently."""
    states = [entry for entry in entries if type_url_of(entry.value)]
    if not states:
        return
    # The entries are the answer. A short timeout keeps the command from waiting for a host that is starting.
    with contextlib.suppress(CallError):
        listed = await client.unary("Actors.List", ListActorsRequest(system=system), 1.0)
        formats = {actor.names[0]: actor.format for actor in map(declared_actor, listed.actors)}
        counts: Counter[str] = Counter()
        for entry in states:
            declared = formats.get(owner_of(entry.key))
            if declared is not None and not declared.is_current(type_url_of(entry.value), decoded_state(entry.value)):
                counts[owner_of(entry.key)] += 1
        warn_of_outdated(counts, system)
