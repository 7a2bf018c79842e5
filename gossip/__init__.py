"""SWIM membership that speaks the memberlist wire protocol; usable without crdtmesh.

    async with gossip.Agent(gossip.AgentConfig(name="shop-1", join=(gossip.Endpoint("10.0.0.5", 7946),))) as agent:
        async for event in agent.events():
            print(event)

The protocol is SWIM (Das, Gupta, Motivala 2002) with the Lifeguard extensions (arXiv:1707.00788). A probe goes:

    A -> B        ping; an ack ends the round
    A -> others   if there is no ack: indirect pings, which they relay to B
    A -> all      if there is still no ack: gossip that B is suspect
    B -> all      gossip that B is alive, with a higher incarnation; otherwise B is declared dead after a timeout

Only a member itself raises its incarnation, so claims about it are ordered without clocks.

`Agent` runs a node in an event loop. `Swim` is the state machine inside it, without I/O: bytes and time in, packets and
events out. Read `swim` first, then `rules`. Names are imported on first use, so that the state machine can be used
without asyncio and sockets.
"""

lazy from gossip.agent import Agent
lazy from gossip.agent_config import AgentConfig
lazy from gossip.config import LAN, LOCAL, WAN, SwimConfig, Versions
lazy from gossip.discovery.base import Announcement, Discovery, OnCandidate
lazy from gossip.discovery.dns import DnsDiscovery
lazy from gossip.discovery.mdns import MdnsDiscovery
lazy from gossip.discovery.static import StaticDiscovery
lazy from gossip.driver import Core, CoreDriver
lazy from gossip.errors import BroadcastTooLarge, ConfigError, GossipError, JoinError, PortTaken, RejectReason
lazy from gossip.event_stream import EventStream
lazy from gossip.identity import Endpoint, NodeName, parse_endpoint
lazy from gossip.members import Member
lazy from gossip.messages import MemberState
lazy from gossip.outputs import (
    CloseStream,
    Established,
    Event,
    JoinFinished,
    KeyringChanged,
    LeaveFinished,
    MemberChange,
    MemberEvent,
    NameConflict,
    OpenStream,
    Outgoing,
    PacketRejected,
    ProbeFinished,
    ProbeOutcome,
    Query,
    QueryFinished,
    QueryResponse,
    Refuted,
    SendDatagram,
    SendStream,
    StreamId,
    UserEvent,
    UserMessage,
    UserState,
)
lazy from gossip.recorder import Counters
lazy from gossip.rules import TRANSITIONS, Claim
lazy from gossip.security import Keyring
lazy from gossip.serf import decode_tags, encode_tags
lazy from gossip.serf.config import SerfConfig
lazy from gossip.serf.intents import Status
lazy from gossip.serf.layer import Serf
lazy from gossip.swim import Swim
lazy from gossip.transport.base import Receiver, Transport
lazy from gossip.transport.memory import MemoryNetwork
lazy from gossip.transport.sockets import SocketTransport
lazy from gossip.transport.tcp import TcpStreams

__all__ = [
    "LAN",
    "LOCAL",
    "TRANSITIONS",
    "WAN",
    "Agent",
    "AgentConfig",
    "Announcement",
    "BroadcastTooLarge",
    "Claim",
    "CloseStream",
    "ConfigError",
    "Core",
    "CoreDriver",
    "Counters",
    "Discovery",
    "DnsDiscovery",
    "Endpoint",
    "Established",
    "Event",
    "EventStream",
    "GossipError",
    "JoinError",
    "JoinFinished",
    "Keyring",
    "KeyringChanged",
    "LeaveFinished",
    "MdnsDiscovery",
    "Member",
    "MemberChange",
    "MemberEvent",
    "MemberState",
    "MemoryNetwork",
    "NameConflict",
    "NodeName",
    "OnCandidate",
    "OpenStream",
    "Outgoing",
    "PacketRejected",
    "PortTaken",
    "ProbeFinished",
    "ProbeOutcome",
    "Query",
    "QueryFinished",
    "QueryResponse",
    "Receiver",
    "Refuted",
    "RejectReason",
    "SendDatagram",
    "SendStream",
    "Serf",
    "SerfConfig",
    "SocketTransport",
    "StaticDiscovery",
    "Status",
    "StreamId",
    "Swim",
    "SwimConfig",
    "TcpStreams",
    "Transport",
    "UserEvent",
    "UserMessage",
    "UserState",
    "Versions",
    "decode_tags",
    "encode_tags",
    "parse_endpoint",
]
