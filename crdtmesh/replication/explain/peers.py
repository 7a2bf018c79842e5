"""Explanations from peers: a peer explains its copy of an entry over the link. Nothing changes on either side."""

from collections.abc import Hashable
from functools import partial
from typing import Final, NamedTuple

from crdtmesh.replication import messages as wire
from crdtmesh.replication.explain.explanation import EntryCapture
from crdtmesh.replication.explain.messages import Answer, Question, encode_answer, encode_question
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.offload import DeferredMessage
from crdtmesh.replication.outputs import EntryKey, Explanation, PeerExplained
from crdtmesh.replication.state.systems import System
from crdtmesh.replication.task_kinds import Timer

ASKED_MAX: Final = 64
"""Questions on their way at once: people ask them."""


class _Asked(NamedTuple):
    ticket: Hashable
    peer: str
    key: EntryKey


class PeerExplainer:
    """Asks peers for explanations, and gives them.

    Attributes:
        is_silent: questions of peers get no answer.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        # Begins elsewhere in each run, so that an answer to an earlier one counts for nothing.
        self._number = int.from_bytes(kernel.systems.clock.replica_id[:7], "big")
        self._asked: dict[int, _Asked] = {}
        self.is_silent = False

    def ask(self, ticket: Hashable, peer: str, key: EntryKey, *, timeout_ns: int, now_ns: int) -> None:
        """Has `PeerExplained(ticket, ...)` emitted: with None when the peer does not answer in time, or can't."""
        kernel = self._kernel
        if peer not in kernel.outbox or len(self._asked) >= ASKED_MAX:
            kernel.emit(PeerExplained(ticket, None))
            return
        self._number += 1
        self._asked[self._number] = _Asked(ticket, peer, key)
        kernel.timers.arm((Timer.EXPLANATION, self._number), now_ns + timeout_ns)
        kernel.tell(peer, wire.Kind.EXPLAIN, encode_question(Question(self._number, key)), key.system)

    def on_question(self, source: str, question: Question, system: System, _: wire.Frame) -> None:
        """Explains an entry to a peer."""
        if self.is_silent:
            return
        noted = EntryCapture(self._kernel.systems, question.key._replace(system=system.name))
        if self._kernel.options.is_long(noted.length):
            encode = partial(_encoded, question.number, noted)
            self._kernel.emit(DeferredMessage(encode, partial(self._answer, source, system.name)))
        else:
            self._answer(source, system.name, _encoded(question.number, noted))

    def _answer(self, peer: str, system: str, body: bytes | None) -> None:
        if body is not None:
            self._kernel.tell(peer, wire.Kind.EXPLAINED, body, system)

    def on_answer(self, source: str, answer: Answer, system: System, _: wire.Frame) -> None:
        """Takes a peer's explanation, if it was asked for it."""
        asked, key = self._asked.get(answer.number), answer.found.key._replace(system=system.name)
        if asked is not None and asked.peer == source and asked.key == key:
            self._end(answer.number, answer.found._replace(key=key))

    def peer_down(self, peer: str) -> None:
        """Ends the questions to a peer, which will not be answered."""
        for number in [number for number, asked in self._asked.items() if asked.peer == peer]:
            self._end(number, None)

    def give_up(self, number: int) -> None:
        """An answer took too long."""
        self._end(number, None)

    def _end(self, number: int, found: Explanation | None) -> None:
        self._kernel.timers.cancel((Timer.EXPLANATION, number))
        self._kernel.emit(PeerExplained(self._asked.pop(number).ticket, found))


def _encoded(number: int, noted: EntryCapture) -> bytes:
    noted.work()
    return encode_answer(Answer(number, noted.found))
