"""Passes a link to the engine only after both nodes have checked their disks (`replication.ended_runs.admission`)."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from crdtmesh.crdts.errors import CodecError
from crdtmesh.links.frames import Channel
from crdtmesh.links.greeting import Greeter
from crdtmesh.node.warnings.table import Condition
from crdtmesh.observability import logs
from crdtmesh.replication.ended_runs.admission import Admission, Refusal
from crdtmesh.replication.ended_runs.succession import Succession
from crdtmesh.replication.levels import MESH_SYSTEM

_LOG: Final = logging.getLogger(__name__)

# The capabilities of a node with users' data, with and without a ledger. A node without such data sends neither,
# because it cannot spoil a count, and nor does version 0.3.0.
_LEDGER: Final = "ledger"
_NO_LEDGER: Final = "no-ledger"


class AdmittedLinks:
    """A `Greeter` that holds back the links that need a check. A mesh that has folded nothing needs none.

    Args:
        inner: decides first whether a link may open.
        send: sends a message on a link.
        admit: called when a link may carry state.
        refuse: called if this node's disk must not be merged.
    """

    def __init__(
        self,
        succession: Succession,
        inner: Greeter,
        *,
        send: Callable[[str, Channel, bytes], bool],
        admit: Callable[[str], None],
        refuse: Callable[[Refusal], None],
    ) -> None:
        self._succession = succession
        self._inner = inner
        self._send = send
        self._admit = admit
        self._refuse = refuse
        self._needs_check: set[str] = set()
        self._held: dict[str, Admission] = {}

    def capabilities(self) -> Sequence[str]:
        """Returns the capabilities of the inner greeter, and whether this node has a ledger."""
        return [*self._inner.capabilities(), *self._own()]

    def irrelevant(self, theirs: Sequence[str]) -> Sequence[str]:
        """A node's first write during a handshake matters only to a peer with a ledger, which would check its disk."""
        return self._inner.irrelevant(theirs) if _LEDGER in theirs else [*self._inner.irrelevant(theirs), _NO_LEDGER]

    def meets(self, peer: str, capabilities: Sequence[str]) -> str:
        """Records whether the link needs a check, and returns the inner greeter's objection."""
        both = [*self._own(), *{_LEDGER, _NO_LEDGER}.intersection(capabilities)]
        self._needs_check.discard(peer)
        objection = self._inner.meets(peer, capabilities)
        if not objection and len(both) > 1 and _LEDGER in both:
            self._needs_check.add(peer)
        return objection

    def link_up(self, peer: str) -> None:
        """Admits a new link, or begins its check."""
        if peer not in self._needs_check:
            self._admit(peer)
            return
        self._needs_check.remove(peer)
        self._held[peer] = Admission(self._succession, peer, lambda payload: self._send(peer, Channel.CONTROL, payload))

    def link_down(self, peer: str) -> bool:
        """Forgets a link. Returns whether it had been admitted."""
        check = self._held.pop(peer, None)
        if check is not None:
            check.close()
        return check is None

    def passes(self, peer: str, channel: Channel, payload: bytes) -> bool:
        """Returns True if a message is for the engine. Handles it if it belongs to a check."""
        check = self._held.get(peer)
        if check is None:
            return channel is not Channel.CONTROL
        self._advance(peer, check, payload if channel is Channel.CONTROL else None)
        return channel is not Channel.CONTROL and peer not in self._held

    def warnings(self) -> Iterator[str]:
        """Yields the warnings about disks that conflict."""
        yield from (Condition.DISK_CONFLICTS.says(name=peer) for peer, each in self._held.items() if each.has_conflict)
        if self._succession.has_merged_conflict():
            yield Condition.COUNTED_TWICE.says()

    def _advance(self, peer: str, check: Admission, payload: bytes | None) -> None:
        had_ended = check.has_ended
        try:
            if payload is None:
                check.peer_has_admitted()
            else:
                check.receive(payload)
        except CodecError as error:
            check.close()
            logs.event(_LOG, logging.DEBUG, "link.check_malformed", peer=peer, reason=str(error))
            return
        if check.refusal is not None:
            self._refuse(check.refusal)
        elif check.has_ended and not check.has_conflict:
            del self._held[peer]
            self._admit(peer)
        elif check.has_ended and not had_ended:
            meaning = Condition.DISK_CONFLICTS.says(name=peer)
            logs.event(_LOG, logging.WARNING, Condition.DISK_CONFLICTS.event, peer=peer, meaning=meaning)

    def _own(self) -> list[str]:
        if not set(self._succession.systems.names) - {MESH_SYSTEM}:
            return []
        self._succession.ledger.refresh(pages_max=1)
        return [_LEDGER if self._succession.ledger.pages else _NO_LEDGER]
