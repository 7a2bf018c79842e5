"""Requests diagnostic reports on entries from peers, and responds to their requests. Neither changes state."""

from collections.abc import Hashable
from functools import partial
from typing import Final, NamedTuple

from crdtmesh.replication import messages as wire
from crdtmesh.replication.explain.explanation import EntryCapture
from crdtmesh.replication.explain.messages import Request, Response, encode_request, encode_response
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.offload import DeferredMessage
from crdtmesh.replication.outputs import EntryKey, Explanation, PeerExplained
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import Timer

ASKED_MAX: Final = 64
"""Limit on requests in flight. It can be low, because most requests come from operators."""


class _Asked(NamedTuple):
    ticket: Hashable
    peer: str
    key: EntryKey


class PeerExplainer:
    """Sends and serves EXPLAIN requests, which ask a node for a diagnostic report on its copy of an entry.

    Attributes:
        is_silent: if True, requests from peers are ignored.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        # Request numbers start at a random value, so that a response to a request from before a restart is ignored.
        self._number = int.from_bytes(kernel.systems.clock.replica_id[:7], "big")
        self._asked: dict[int, _Asked] = {}
        self.is_silent = False

    def ask(self, ticket: Hashable, peer: str, key: EntryKey, *, timeout_ns: int, now_ns: int) -> None:
        """Asks a peer for a diagnostic report (explanation) on its copy of an entry.

        Exactly one `PeerExplained` follows. Its explanation is None if the request cannot be sent, times out,
        or loses its link.
        """
        kernel = self._kernel
        if peer not in kernel.outbox or len(self._asked) >= ASKED_MAX:
            kernel.emit(PeerExplained(ticket, None))
            return
        self._number += 1
        self._asked[self._number] = _Asked(ticket, peer, key)
        kernel.timers.arm((Timer.EXPLANATION, self._number), now_ns + timeout_ns)
        kernel.send_body(peer, wire.Kind.EXPLAIN, encode_request(Request(self._number, key)), key.system)

    def on_request(self, source: str, request: Request, system: System, _: wire.Frame) -> None:
        """Handles an EXPLAIN by sending the diagnostic report on the local copy of the entry, unless `is_silent`."""
        if self.is_silent:
            return
        capture = EntryCapture(self._kernel.systems, request.key._replace(system=system.name))
        if self._kernel.options.is_large(capture.length):
            encode = partial(_encoded, request.number, capture)
            self._kernel.emit(DeferredMessage(encode, partial(self._respond, source, system.name)))
        else:
            self._respond(source, system.name, _encoded(request.number, capture))

    def _respond(self, peer: str, system: str, body: bytes | None) -> None:
        if body is not None:
            self._kernel.send_body(peer, wire.Kind.EXPLAINED, body, system)

    def on_response(self, source: str, response: Response, system: System, _: wire.Frame) -> None:
        """Handles an EXPLAINED. Ignores it unless it matches a pending request."""
        asked, key = self._asked.get(response.number), response.found.key._replace(system=system.name)
        if asked is not None and asked.peer == source and asked.key == key:
            self._end(response.number, response.found._replace(key=key))

    def peer_down(self, peer: str) -> None:
        """Fails the pending requests to a peer whose link is down."""
        for number in [number for number, asked in self._asked.items() if asked.peer == peer]:
            self._end(number, None)

    def give_up(self, number: int) -> None:
        """Fails a request that has timed out."""
        self._end(number, None)

    def _end(self, number: int, found: Explanation | None) -> None:
        self._kernel.timers.cancel((Timer.EXPLANATION, number))
        self._kernel.emit(PeerExplained(self._asked.pop(number).ticket, found))


def _encoded(number: int, capture: EntryCapture) -> bytes:
    capture.work()
    return encode_response(Response(number, capture.found))
