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

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from gossip.agent import Agent as Agent
    from gossip.agent_config import AgentConfig as AgentConfig
    from gossip.config import LAN as LAN
    from gossip.config import LOCAL as LOCAL
    from gossip.config import WAN as WAN
    from gossip.config import SwimConfig as SwimConfig
    from gossip.config import Versions as Versions
    from gossip.discovery.base import Announcement as Announcement
    from gossip.discovery.base import Discovery as Discovery
    from gossip.discovery.base import OnCandidate as OnCandidate
    from gossip.discovery.dns import DnsDiscovery as DnsDiscovery
    from gossip.discovery.mdns import MdnsDiscovery as MdnsDiscovery
    from gossip.discovery.static import StaticDiscovery as StaticDiscovery
    from gossip.driver import Core as Core
    from gossip.driver import CoreDriver as CoreDriver
    from gossip.errors import BroadcastTooLarge as BroadcastTooLarge
    from gossip.errors import ConfigError as ConfigError
    from gossip.errors import GossipError as GossipError
    from gossip.errors import JoinError as JoinError
    from gossip.errors import PortTaken as PortTaken
    from gossip.errors import RejectReason as RejectReason
    from gossip.event_stream import EventStream as EventStream
    from gossip.identity import Endpoint as Endpoint
    from gossip.identity import NodeName as NodeName
    from gossip.identity import parse_endpoint as parse_endpoint
    from gossip.members import Member as Member
    from gossip.messages import MemberState as MemberState
    from gossip.outputs import CloseStream as CloseStream
    from gossip.outputs import Established as Established
    from gossip.outputs import Event as Event
    from gossip.outputs import JoinFinished as JoinFinished
    from gossip.outputs import KeyringChanged as KeyringChanged
    from gossip.outputs import LeaveFinished as LeaveFinished
    from gossip.outputs import MemberChange as MemberChange
    from gossip.outputs import MemberEvent as MemberEvent
    from gossip.outputs import NameConflict as NameConflict
    from gossip.outputs import OpenStream as OpenStream
    from gossip.outputs import Outgoing as Outgoing
    from gossip.outputs import PacketRejected as PacketRejected
    from gossip.outputs import ProbeFinished as ProbeFinished
    from gossip.outputs import ProbeOutcome as ProbeOutcome
    from gossip.outputs import Query as Query
    from gossip.outputs import QueryFinished as QueryFinished
    from gossip.outputs import QueryResponse as QueryResponse
    from gossip.outputs import Refuted as Refuted
    from gossip.outputs import SendDatagram as SendDatagram
    from gossip.outputs import SendStream as SendStream
    from gossip.outputs import StreamId as StreamId
    from gossip.outputs import UserEvent as UserEvent
    from gossip.outputs import UserMessage as UserMessage
    from gossip.outputs import UserState as UserState
    from gossip.recorder import Counters as Counters
    from gossip.rules import TRANSITIONS as TRANSITIONS
    from gossip.rules import Claim as Claim
    from gossip.security import Keyring as Keyring
    from gossip.serf import decode_tags as decode_tags
    from gossip.serf import encode_tags as encode_tags
    from gossip.serf.config import SerfConfig as SerfConfig
    from gossip.serf.intents import Status as Status
    from gossip.serf.layer import Serf as Serf
    from gossip.swim import Swim as Swim
    from gossip.transport.base import Receiver as Receiver
    from gossip.transport.base import Transport as Transport
    from gossip.transport.memory import MemoryNetwork as MemoryNetwork
    from gossip.transport.sockets import SocketTransport as SocketTransport
    from gossip.transport.tcp import TcpStreams as TcpStreams

_HOMES = {
    "agent": ("Agent",),
    "agent_config": ("AgentConfig",),
    "config": ("LAN", "LOCAL", "WAN", "SwimConfig", "Versions"),
    "discovery.base": ("Announcement", "Discovery", "OnCandidate"),
    "discovery.dns": ("DnsDiscovery",),
    "discovery.mdns": ("MdnsDiscovery",),
    "discovery.static": ("StaticDiscovery",),
    "driver": ("Core", "CoreDriver"),
    "errors": ("BroadcastTooLarge", "ConfigError", "GossipError", "JoinError", "PortTaken", "RejectReason"),
    "event_stream": ("EventStream",),
    "identity": ("Endpoint", "NodeName", "parse_endpoint"),
    "members": ("Member",),
    "messages": ("MemberState",),
    "outputs": (
        "CloseStream",
        "Established",
        "Event",
        "JoinFinished",
        "KeyringChanged",
        "LeaveFinished",
        "MemberChange",
        "MemberEvent",
        "NameConflict",
        "OpenStream",
        "Outgoing",
        "PacketRejected",
        "ProbeFinished",
        "ProbeOutcome",
        "Query",
        "QueryFinished",
        "QueryResponse",
        "Refuted",
        "SendDatagram",
        "SendStream",
        "StreamId",
        "UserEvent",
        "UserMessage",
        "UserState",
    ),
    "recorder": ("Counters",),
    "rules": ("TRANSITIONS", "Claim"),
    "security": ("Keyring",),
    "serf": ("decode_tags", "encode_tags"),
    "serf.config": ("SerfConfig",),
    "serf.intents": ("Status",),
    "serf.layer": ("Serf",),
    "swim": ("Swim",),
    "transport.base": ("Receiver", "Transport"),
    "transport.memory": ("MemoryNetwork",),
    "transport.sockets": ("SocketTransport",),
    "transport.tcp": ("TcpStreams",),
}

_HOME_OF = {name: home for home, names in _HOMES.items() for name in names}


if not TYPE_CHECKING:  # hidden from type checkers, which would otherwise accept any misspelt name
    __all__ = sorted(_HOME_OF)  # noqa: PLE0605 - type checkers read the imports above

    def __getattr__(name: str) -> object:
        """Imports a public name from its module when it is first used."""
        home = _HOME_OF.get(name)
        if home is None:
            raise AttributeError(f"module 'gossip' has no attribute {name!r}")
        value: object = getattr(importlib.import_module(f"gossip.{home}"), name)
        globals()[name] = value
        return value


def __dir__() -> list[str]:
    """The public names."""
    return sorted(_HOME_OF)
