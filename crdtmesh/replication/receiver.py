"""Decodes the messages of peers and dispatches them to their handlers by kind.

An invalid message never raises. It changes nothing, and produces a `Rejected` event with one of a fixed set of reasons.
A body is decoded completely before any state changes.
"""

from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final

from crdtmesh.crdts.core.bases import UnknownBase
from crdtmesh.crdts.core.codec import Reader
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.errors import CodecError, CrdtError
from crdtmesh.replication import messages
from crdtmesh.replication.anti_entropy import messages as anti_entropy
from crdtmesh.replication.ended_runs import messages as ended_runs
from crdtmesh.replication.ended_runs.base_exchange import BaseExchange
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.exchange import Exchange
from crdtmesh.replication.explain import messages as explain
from crdtmesh.replication.explain.peers import PeerExplainer
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.messages import Form, Frame, Kind
from crdtmesh.replication.offloaded_messages import OffloadedMessage, OffloadedMessages
from crdtmesh.replication.options import PAYLOAD_BYTES_MAX
from crdtmesh.replication.push.compression import Incoming, UnknownReference
from crdtmesh.replication.push.fragments import MalformedFragment
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.quorum import Quorum
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.transfer import messages as shard_wire
from crdtmesh.replication.transfer.transfer import Transfer

FORMS: Final[Mapping[Kind, Form]] = {
    **messages.FORMS,
    **anti_entropy.FORMS,
    **shard_wire.FORMS,
    **quorum_wire.FORMS,
    **explain.FORMS,
    **ended_runs.FORMS,
}
"""The decoder of each message kind. PUSH_RESET is missing because it has no body."""

# Limit on the messages of one peer that wait for a base, each of at most one payload. Any other message is dropped, and
# is repeated like a lost message.
_PARKED_MAX: Final = 64


class Receiver:
    """Reassembles, decodes and dispatches incoming messages."""

    def __init__(
        self,
        kernel: Kernel,
        exchange: Exchange,
        transfer: Transfer,
        quorum: Quorum,
        explainer: PeerExplainer,
        offloaded_messages: OffloadedMessages,
        bases: BaseExchange,
    ) -> None:
        self._bases: Final = bases
        self._parked: Final[dict[str, deque[Frame]]] = {}
        self._kernel: Final = kernel
        self._transfer: Final = transfer
        self._quorum: Final = quorum
        self._offloaded_messages: Final = offloaded_messages
        offloaded_messages.apply = self._on_step_done
        self._incoming: Final[dict[str, Incoming]] = {}
        # Message handlers. Each receives the peer's name and the message. If the message concerns a system, the handler
        # also receives the system and the frame, and must register a new system with `Systems.keep`. TAKEOVER has no
        # handler because it occurs only in the log.
        self._handlers: Final[Mapping[Kind, Callable[..., None]]] = {
            Kind.PUSH: exchange.on_push,
            Kind.DIGEST: exchange.on_digest,
            Kind.VECTORS: exchange.on_vectors,
            Kind.REPAIR: exchange.on_repair,
            Kind.ACK: exchange.on_ack,
            Kind.OFFER: transfer.on_offer,
            Kind.WANT: transfer.on_want,
            Kind.STAGE: transfer.on_stage,
            Kind.AUDIT: transfer.on_audit,
            Kind.PUSH_RESET: kernel.outbox.reset_references,
            Kind.CONFIRM: quorum.on_request,
            Kind.CONFIRMED: quorum.coordinator.writes.on_confirmed,
            Kind.LACKS: quorum.on_lacks,
            Kind.READ: quorum.on_request,
            Kind.HAS: quorum.on_has,
            Kind.TELL: exchange.on_catch_up_request,
            Kind.MARK: exchange.on_mark,
            Kind.TOLD: quorum.on_catch_up_end,
            Kind.PREPARE: quorum.on_request,
            Kind.REFUSED: quorum.on_refused,
            Kind.ACCEPT: quorum.on_request,
            Kind.ACCEPTED: quorum.coordinator.writes.on_accepted,
            Kind.INHERIT: quorum.on_inherit,
            Kind.EXPLAIN: explainer.on_request,
            Kind.EXPLAINED: explainer.on_response,
            Kind.BASES: bases.on_bases,
            Kind.WANT_STEPS: bases.on_want_steps,
            Kind.STEPS: self._on_steps,
        }

    def peer_up(self, peer: str) -> None:
        """Handles a new link. Unless this node is read-only, tells the peer that it accepts compressed pushes."""
        self._incoming[peer] = Incoming()
        if self._kernel.read_only_reason is None:
            self._kernel.send_body(peer, Kind.PUSH_RESET, b"")

    def peer_down(self, peer: str) -> None:
        """Drops the incomplete messages and the decompression state of a peer whose link is down."""
        self._incoming.pop(peer, None)
        self._parked.pop(peer, None)

    def receive(self, payload: bytes, source: str) -> None:
        """Handles a payload from a peer. An invalid payload produces a `Rejected` event and changes nothing.

        A read-only replica never calls this method: `Replica.receive` drops its payloads without `Rejected`.
        """
        incoming = self._incoming.get(source)
        if incoming is None:
            self._kernel.reject(source, "unknown_peer", "no link to this peer is up")
            return
        try:
            frame = incoming.receive(payload)
            if frame is None:
                self._transfer.stagings.on_fragment(source, self._kernel.now_ns)
            elif not self._offloaded_messages.offload_decoding(frame, source):
                self._take(frame, source)
        except (UnknownReference, MalformedFragment, CrdtError, LimitExceeded) as error:
            self._reject(source, error)

    def _on_step_done(self, message: OffloadedMessage) -> None:
        """Runs after a thread has decoded or joined a large message.

        Applies the message, and then the messages that waited for it. Applies nothing if the message needs the thread
        again, or must wait for an earlier message.
        """
        try:
            for frame in self._offloaded_messages.finish_step(message):
                self._offloaded_messages.resumed = message if frame is message.frame else None
                try:
                    self._take(frame, message.source)
                except (CrdtError, LimitExceeded) as error:
                    self._reject(message.source, error)
        finally:  # even after an error, or the next message would be given this message's decoded body
            self._offloaded_messages.resume_waiting()

    def _reject(self, source: str, error: Exception) -> None:
        if isinstance(error, UnknownReference):
            self._kernel.reject(source, "unknown_model", str(error))
            self._kernel.send_body(source, Kind.PUSH_RESET, b"")
        elif isinstance(error, MalformedFragment):
            self._kernel.reject(source, "malformed_part", str(error))
        elif isinstance(error, CrdtError):
            self._kernel.reject(source, "undecodable", str(error))
        else:
            self._kernel.reject(source, "limit_exceeded", str(error))

    def _take(self, frame: Frame, source: str) -> None:
        shards = self._kernel.systems.shards
        if frame.shards != shards:
            detail = f"{shards} shards expected, {frame.shards} found; set shards to the same value on all nodes"
            self._kernel.reject(source, "shard_count", detail)
            return
        take, form = self._handlers.get(frame.kind), FORMS.get(frame.kind)
        if take is None:
            raise CodecError(f"{frame.kind.name} is not a valid message between peers")
        if Kind.CONFIRM <= frame.kind <= Kind.INHERIT:
            # Check for a new voter list before handling a quorum message, because responses under different lists must
            # not add up to a majority.
            self._quorum.follow()
        if form is None:
            take(source)
        elif form.shards is None:
            take(source, messages.decode(frame.body, ReplicaTable(), form.read))
        else:
            # An unknown system is not registered yet. The handler registers it once the message has proved valid.
            system = self._offloaded_messages.system_of(frame)
            try:
                message = self._read(frame, form, system)
            except UnknownBase:
                self._bases.request(source, frame.system)
                if source in self._incoming and len(frame.message) <= PAYLOAD_BYTES_MAX:
                    self._parked.setdefault(source, deque(maxlen=_PARKED_MAX)).append(frame)
                return
            take(source, message, system, frame)

    def _on_steps(self, source: str, steps: ended_runs.Steps) -> None:
        """Stores steps of a system's bases, and then retries the messages that named an unknown base."""
        self._bases.on_steps(source, steps)
        if steps.has_more or not steps.steps:
            return
        for peer in list(self._parked):
            for frame in self._parked.pop(peer):
                try:
                    self._take(frame, peer)
                except (CrdtError, LimitExceeded) as error:
                    self._reject(peer, error)

    def _read(self, frame: Frame, form: Form, system: System) -> Any:
        """Decodes a message body and checks its shard numbers. An invalid body registers no new replica id."""

        def read_named(reader: Reader) -> Any:
            return self._checked(form.read(reader), form)

        offloaded = self._offloaded_messages.resumed
        if offloaded is None:
            return messages.decode(frame.body, system.table, read_named)
        if offloaded.error is not None:
            raise offloaded.error
        return self._checked(offloaded.result, form)

    def _checked(self, message: Any, form: Form) -> Any:
        shards = self._kernel.systems.shards
        for number in () if form.shards is None else form.shards(message):
            if number >= shards:
                raise CodecError(f"expected a shard number below {shards}, got {number}")
        return message
