"""Has the hosts rewrite the stored states of actors, for `crdtmesh actors migrate`.

It reads one page of states at a time and keeps few turns in flight, so memory stays level and other calls get their
share. It stores no progress: a state that is already current needs no turn, so a repeated run continues quickly.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Any, Final

from crdtmesh.common.call_metadata import MIGRATE_ACTION
from crdtmesh.common.dropped_fields import field_steps
from crdtmesh.common.state_formats import formats_differ, parse_format
from crdtmesh.sdk.client.actor_lists import list_request
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.entries.read_values import decoded_state
from crdtmesh.sdk.errors import CallError, Forbidden, HandlerError, InvalidOperation, InvalidRequest
from crdtmesh.sdk.names import nearest
from crdtmesh.sdk.sql.declared_actors import declared_actor, type_url_of
from crdtmesh.sdk.state import StateEntry
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2

TURNS_IN_FLIGHT: Final = 32
"""Enough to share commits. An ordinary call waits for at most this many turns, and for one of its own actor."""

_PAGE_SIZE: Final = 512

# The pauses before further attempts of a turn that failed because of the mesh. Together they outlast a failover.
_PAUSES_S: Final = (0.2, 1.0, 4.0, 10.0)

_OPAQUE_TYPE: Final = "LWWRegister"
_REPLICATED: Final = "crdtmesh.v1."


class MigrationRefused(Exception):
    """A migration cannot start. Nothing was changed."""


class Migration:
    """One run of the command.

    Args:
        drop: the fields to delete.
        failed: called with the name, the template and the reason for each state that stays unchanged.
        progressed: called with `checked`.

    Attributes:
        checked, changed, failed_count: numbers of states.
        dropped: by path, the number of states that had the field.
    """

    def __init__(
        self,
        client: Client,
        system: str,
        drop: Sequence[str],
        *,
        is_dry_run: bool,
        failed: Callable[[str, str, str], None],
        progressed: Callable[[int], None],
    ) -> None:
        self.drop = drop
        self.is_dry_run = is_dry_run
        self.checked = self.changed = self.failed_count = 0
        self.dropped: Counter[str] = Counter()
        self._client = client
        self._system = system
        self._failed = failed
        self._progressed = progressed

    async def select(self, name: str) -> list[actors_pb2.ActorInfo]:
        """Returns the actor or template with this name, or all single-writer actors of the system if it is empty.

        Raises:
            MigrationRefused: there is none, or one cannot be migrated.
        """
        listed = await self._client.unary("Actors.List", list_request(self._system))
        named = [actor for actor in listed.actors if not name or name in declared_actor(actor).names]
        if not named:
            hint = f"; {nearest(name, [actor.id.name for actor in listed.actors])}" if listed.actors else ""
            raise MigrationRefused(f"no running host declares {self._system}/{name}{hint}")
        actors = [actor for actor in named if actor.state_type and not actor.state_type.startswith(_REPLICATED)]
        if name and not actors:
            raise MigrationRefused(f"{self._system}/{name} has no single-writer state, so it has nothing to migrate")
        for actor in actors:
            self._check(actor)
        return actors

    def _check(self, actor: actors_pb2.ActorInfo) -> None:
        subject, declared = f"{self._system}/{actor.id.name}", declared_actor(actor).format
        if declared is None or not all(map(parse_format, actor.state_formats)):
            raise MigrationRefused(f"{subject}: a host has not declared the format of its state")
        if formats_differ(list(actor.state_formats)):
            raise MigrationRefused(
                f"the hosts of {subject} differ in the format of its state; finish the deployment on "
                f"{', '.join(actor.nodes)} first"
            )
        for field in self.drop:
            if declared.declares(field_steps(field)):
                raise MigrationRefused(f"--drop {field}: the running release still declares this field in {subject}")

    async def run(self, actor: actors_pb2.ActorInfo) -> None:
        """Migrates the state of a named actor, or the states of a template's instances.

        Raises:
            CallError: the mesh refuses the migration, or is unavailable. The states done so far stay migrated.
        """
        declared = declared_actor(actor).format
        assert declared is not None
        async for page in self._pages(actor):
            states = [each for each in page if each.type_name == _OPAQUE_TYPE and type_url_of(each.value)]
            due = [
                each
                for each in states
                if self.drop or not declared.is_current(type_url_of(each.value), decoded_state(each.value))
            ]
            self.checked += len(states) - len(due)
            self._progressed(self.checked)
            pending = iter(due)
            workers = [asyncio.create_task(self._work(actor, pending)) for _ in due[:TURNS_IN_FLIGHT]]
            try:
                await asyncio.gather(*workers)
            finally:
                for worker in workers:
                    worker.cancel()
                await asyncio.gather(*workers, return_exceptions=True)

    async def _pages(self, actor: actors_pb2.ActorInfo) -> AsyncIterator[list[StateEntry]]:
        """Yields the stored entries of an actor, as the queried node has them.

        A quorum read would compare the whole template for each page. A state that this node has yet to receive stays
        readable, and the next run migrates it.
        """
        state, name = self._client.state, actor.stored_name
        if not actor.is_template:
            entry = await state.get(self._system, name, _OPAQUE_TYPE)
            yield [] if entry is None else [entry]
            return
        token = ""
        while True:
            page, token = await state.page(self._system, parent=name, size=_PAGE_SIZE, token=token)
            yield page
            if not token:
                return

    async def _work(self, actor: actors_pb2.ActorInfo, entries: Iterator[StateEntry]) -> None:
        for entry in entries:
            name, parent = (entry.name, actor.id.name) if actor.is_template else (actor.id.name, "")
            try:
                result = await self._migrate(name, parent)
            except (HandlerError, InvalidOperation) as error:
                self.failed_count += 1
                self._failed(name, parent, str(error))
            else:
                if result is not None:  # otherwise the state was deleted meanwhile
                    self.changed += result["changed"]
                    self.dropped.update(result["dropped"])
            self.checked += 1
            self._progressed(self.checked)

    async def _migrate(self, name: str, parent: str) -> Any:
        """Runs the turn of one state. It is idempotent, so it is retried whatever its outcome was."""
        argument = {"drop": list(self.drop), "dry_run": self.is_dry_run}
        for pause_s in _PAUSES_S:
            try:
                return await self._client.invoke(self._system, name, MIGRATE_ACTION, argument, parent=parent)
            except HandlerError, InvalidOperation, InvalidRequest, Forbidden:
                raise
            except CallError:
                await asyncio.sleep(pause_s)
        return await self._client.invoke(self._system, name, MIGRATE_ACTION, argument, parent=parent)
