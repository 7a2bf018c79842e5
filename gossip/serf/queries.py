"""Serf queries: sends requests to the whole cluster, and responds to the queries of other members.

Responses go directly to the endpoint that the originator announced. Only members get responses, so that a forged query
cannot direct the responses of a whole cluster at a third party.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from gossip.codec import pack
from gossip.config import SwimConfig, to_ns
from gossip.errors import BroadcastTooLarge, DecodeError, GossipError, RejectReason
from gossip.identity import Endpoint, NodeName, name_bytes
from gossip.members import Member
from gossip.outputs import Event, KeyringChanged, PacketRejected, Query, QueryFinished, QueryId, QueryResponse
from gossip.serf import filters, keys
from gossip.serf.clock import LamportClock
from gossip.serf.config import SerfConfig
from gossip.serf.events import Ring
from gossip.serf.intents import MemberStatuses
from gossip.serf.messages import QueryMessage, RelayMessage, ResponseMessage, SerfType, encode
from gossip.swim import Swim
from gossip.versions import PROTOCOL_CRC, protocol_max

QUERIES_MAX = 256
"""Maximum number of this node's queries in flight. Each lasts a few seconds."""

INTERNAL = "_serf_"
"""The name prefix of internal queries, which are not delivered to the application."""


@dataclass(slots=True)
class _Pending:
    acked: set[NodeName] = field(default_factory=set)
    answered: set[NodeName] = field(default_factory=set)


class Queries:
    """Tracks this node's outgoing queries and handles incoming queries."""

    def __init__(
        self,
        swim: Swim,
        config: SerfConfig,
        swim_config: SwimConfig,
        *,
        statuses: MemberStatuses,
        emit: Callable[[Event], None],
    ) -> None:
        self._swim = swim
        self._config = config
        self._swim_config = swim_config
        self._statuses = statuses
        self._emit = emit
        self._response_size_bytes_max = min(config.response_size_bytes_max, swim.payload_size_bytes_max)
        self._ring: Ring[int] = Ring()
        self._pending: dict[QueryId, _Pending] = {}
        self.clock = LamportClock()

    def ignore_before(self, time: int) -> None:
        """Ignores queries that were asked before this node joined."""
        self._ring.minimum = max(self._ring.minimum, time)

    # --- outgoing queries

    def ask(
        self, name: str, payload: bytes, *, number: int, items: tuple[bytes, ...], timeout_ns: int
    ) -> tuple[QueryId, bytes]:
        """Registers a query, and returns its id and the message to broadcast.

        Raises:
            BroadcastTooLarge: the message exceeds the size limit.
            GossipError: too many queries are in flight.
        """
        if len(self._pending) >= QUERIES_MAX:
            raise GossipError(f"{QUERIES_MAX} queries wait for answers; ask again later")
        local = self._swim.local
        message = QueryMessage(
            time=self.clock.time,
            number=number,
            asker=local.endpoint,
            asker_name=local.name,
            filters=items,
            wants_ack=True,
            timeout_ns=timeout_ns,
            name=name,
            payload=payload,
        )
        data = encode(message)
        check_size("query", data, min(self._config.query_size_bytes_max, self._swim.payload_size_bytes_max))
        self.clock.witness(message.time)
        self._ring.add(message.time, number, clock=self.clock.time)
        query = (message.time, number)
        self._pending[query] = _Pending()
        return query, data

    def finish(self, query: QueryId) -> None:
        """Ends a query. Later responses are ignored."""
        if self._pending.pop(query, None) is not None:
            self._emit(QueryFinished(query))

    def on_response(self, response: ResponseMessage) -> None:
        """Handles a response or ack. Duplicates, which relays produce, are ignored."""
        query = (response.time, response.number)
        pending = self._pending.get(query)
        if pending is None:
            return
        seen = pending.acked if response.is_ack else pending.answered
        if response.node in seen or len(seen) >= self._swim_config.members_max:
            return
        seen.add(response.node)
        self._emit(QueryResponse(query, response.node, response.payload, response.is_ack))

    # --- incoming queries

    def on_query(self, message: QueryMessage, *, now_ns: int) -> bool:
        """Handles a received query. Returns True if it should be rebroadcast."""
        self.clock.witness(message.time)
        if not self._ring.add(message.time, message.number, clock=self.clock.time):
            return False
        if self._is_for_us(message):
            self._take(message, now_ns)
        return not message.is_rebroadcast_off

    def _is_for_us(self, message: QueryMessage) -> bool:
        if self._swim.member_at(message.asker) is None:
            self._refuse(RejectReason.UNKNOWN_TARGET, message.asker, "a query of somebody who is no member")
            return False
        local = self._swim.local
        try:
            return all(filters.matches(item, name=local.name, tags=local.tags) for item in message.filters)
        except DecodeError as error:
            self._refuse(error.reason, message.asker, str(error))
            return False

    def _take(self, message: QueryMessage, now_ns: int) -> None:
        query = Query(
            name=message.name,
            payload=message.payload,
            time=message.time,
            number=message.number,
            asker=message.asker,
            asker_name=message.asker_name,
            relay_factor=message.relay_factor,
            deadline_ns=now_ns + message.timeout_ns,
        )
        if message.wants_ack:
            self._send_or_report(query, is_ack=True, payload=b"", now_ns=now_ns)
        if not message.name.startswith(INTERNAL):
            self._emit(query)
            return
        payload = self._internal_answer(message)
        if payload is not None:
            self._send_or_report(query, is_ack=False, payload=payload, now_ns=now_ns)

    def _send_or_report(self, query: Query, *, is_ack: bool, payload: bytes, now_ns: int) -> None:
        """Sends an ack, or the response to an internal query.

        An oversized response is reported as `PacketRejected`, because a peer's query must not cause an exception.
        """
        try:
            self._send(query, is_ack=is_ack, payload=payload, now_ns=now_ns)
        except BroadcastTooLarge as error:
            self._refuse(RejectReason.TOO_LARGE, query.asker, f"cannot respond to a query: {error}")

    def _internal_answer(self, message: QueryMessage) -> bytes | None:
        if message.name in keys.NAMES:
            local = self._swim.local
            room = self._response_size_bytes_max - len(name_bytes(local.name)) - 64
            keyring = self._swim_config.keyring
            payload, is_changed = keys.answer(message.name, message.payload, keyring, size_bytes_max=room)
            if is_changed:
                self._emit(KeyringChanged(message.name.removeprefix(INTERNAL)))
            return payload
        if message.name == "_serf_conflict":
            return self._conflict_answer(message.payload.decode("utf-8", "surrogateescape"))
        return None

    def _conflict_answer(self, name: str) -> bytes | None:
        """Answers Serf's query about which address holds a disputed name. Returns None if the name is this node's."""
        if name == self._swim.local.name:
            return None
        member = self._swim.member(name)
        body = None if member is None else _member_body(member, self._statuses)
        return bytes((SerfType.CONFLICT_RESPONSE,)) + pack(body)

    def respond(self, query: Query, payload: bytes, *, now_ns: int) -> bool:
        """Responds to a query. Returns False if its deadline has passed.

        Raises:
            BroadcastTooLarge: the response exceeds the size limit; nothing was sent.
        """
        if now_ns > query.deadline_ns:
            return False
        self._send(query, is_ack=False, payload=payload, now_ns=now_ns)
        return True

    def _send(self, query: Query, *, is_ack: bool, payload: bytes, now_ns: int) -> None:
        response = encode(ResponseMessage(query.time, query.number, self._swim.local.name, is_ack, payload))
        check_size("answer", response, self._response_size_bytes_max)
        self._swim.send_user_message(query.asker, response, now_ns=now_ns)
        if not query.relay_factor or len(self._swim.members()) <= query.relay_factor:
            return
        relayed = encode(RelayMessage(query.asker, response))
        if len(relayed) > self._swim.payload_size_bytes_max:
            return  # relays only add redundancy, and the response itself was sent
        for member in self._swim.sample(query.relay_factor, lambda m: self._can_relay(m, query.asker)):
            self._swim.send_user_message(member.endpoint, relayed, now_ns=now_ns)

    def _can_relay(self, member: Member, asker: Endpoint) -> bool:
        is_other = member.endpoint not in (asker, self._swim.local.endpoint)
        return is_other and member.is_alive and protocol_max(member.versions) >= PROTOCOL_CRC

    def on_relay(self, message: RelayMessage, *, now_ns: int) -> None:
        """Forwards a relayed response, but only to a member, so that it cannot be aimed at a third party."""
        if self._swim.member_at(message.destination) is None:
            self._refuse(RejectReason.UNKNOWN_TARGET, message.destination, "a relay to somebody who is no member")
        elif message.message[:1] != bytes((SerfType.QUERY_RESPONSE,)):
            self._refuse(RejectReason.NOT_SUPPORTED, message.destination, "a relay of something else than an answer")
        else:
            try:
                self._swim.send_user_message(message.destination, message.message, now_ns=now_ns)
            except BroadcastTooLarge as error:
                self._refuse(RejectReason.TOO_LARGE, message.destination, f"cannot relay a response: {error}")

    def default_timeout_ns(self) -> int:
        """Returns the default query timeout, which grows with the logarithm of the cluster size."""
        digits = len(str(len(self._swim.members())))
        return to_ns(self._swim_config.gossip_interval_s) * self._config.query_timeout_multiplier * digits

    def _refuse(self, reason: RejectReason, source: Endpoint, detail: str) -> None:
        self._emit(PacketRejected(reason, source, detail))


def check_size(what: str, data: bytes, maximum: int) -> None:
    """Checks the size of an encoded message.

    Raises:
        BroadcastTooLarge: the message exceeds `maximum`.
    """
    if len(data) > maximum:
        raise BroadcastTooLarge(f"the {what} takes {len(data)} bytes, at most {maximum} are allowed; send less")


def _member_body(member: Member, statuses: MemberStatuses) -> dict[str, object]:
    versions = member.versions.ljust(6, b"\0")
    return {
        "Addr": member.address,
        "DelegateCur": versions[5],
        "DelegateMax": versions[4],
        "DelegateMin": versions[3],
        "Name": name_bytes(member.name),
        "Port": member.endpoint.port,
        "ProtocolCur": versions[2],
        "ProtocolMax": versions[1],
        "ProtocolMin": versions[0],
        "Status": int(statuses.status(member.name) or 0),
        "Tags": dict(sorted(member.tags.items())),
    }
