"""Warns when stored work writes to another mesh by a nested call.

That mesh cannot see when the work ends, so it keeps the call's id only for the deduplication window, and a late retry
writes again. A read is harmless, and only the other mesh can tell the two apart, so it is asked to mark its reply.
"""

from crdtmesh.common.nested_calls import NESTED_METADATA, WRITTEN
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.events import RemoteWriteNested
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Turn


class RemoteWriteAdvice:
    """Reports each pair of declared actor and remote system once."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._reported: set[tuple[ActorAddress, str]] = set()

    def sending(self, turn: Turn, extra: CallExtra) -> CallExtra:
        """Returns the optional fields with which a call leaves the mesh."""
        nested = turn.nested if extra.work.owner else None
        if nested is None:
            return extra
        asking = nested._replace(asks_if_written=True).encoded()
        return extra._replace(metadata={**extra.metadata, NESTED_METADATA: asking})

    def answered(self, turn: Turn, type_url: str) -> str:
        """Handles a reply, and returns its type URL without the mark that `sending` has asked for."""
        extra = turn.extra
        if extra is None or not extra.work.owner or (nested := turn.nested) is None:
            return type_url
        # Stateless actors set no mark, but an action that returns nothing is no read.
        if extra.caller is not None and (nested.is_command or type_url.startswith(WRITTEN)):
            self._report(declared_as(extra.caller), turn)
        return type_url.removeprefix(WRITTEN)

    def _report(self, actor: ActorAddress, turn: Turn) -> None:
        if (actor, turn.actor.system) not in self._reported:
            self._reported.add((actor, turn.actor.system))
            message = (
                "use a durable call (keep=True) to write to another cluster, because a late retry of stored work "
                f"applies a nested call again: {turn.action[:64]!r} of {turn.actor}"
            )
            self._kernel.emit(RemoteWriteNested(actor, message))
