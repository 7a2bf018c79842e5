"""Mesh membership: reads the table of a gossip agent as peers to link to and as live starts of nodes.

Glue. Decides which members are nodes of this mesh (they carry a `mesh` tag with our cluster's hash); the rest of a Serf
cluster is shown and left alone.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import ipaddress
import logging
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final

import gossip
from crdtmesh.config.settings import NodeConfig, how_to_set, split_address
from crdtmesh.errors import ConfigError, StartError
from crdtmesh.links import CloseReason, PeerAddress
from crdtmesh.node.members.injected_partitions import InjectedPartitions
from crdtmesh.node.members.lags import QUERY, Lags
from crdtmesh.node.members.own_address import addresses, guess_address, successor
from crdtmesh.node.members.remembered_peers import RememberedPeers
from crdtmesh.node.mesh_tag import TAG, MeshTag, decode
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.node.warnings.member_warnings import MemberWarnings
from crdtmesh.node.warnings.table import Condition
from crdtmesh.observability import logs
from crdtmesh.persistence.node_files import NodeFiles
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.abilities import Ability
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import Member, PeerLag

_LOG: Final = logging.getLogger(__name__)

# The others need as long to find that an address is gone.
OWN_CHECK_S: Final = 5.0

_MS_NS: Final = 1_000_000


class Membership:
    """The gossip agent of one node.

    Args:
        tag: the facts that this node tells of itself.
        security: its keys.
        on_change: called after each change of the table.
        replica: of the node; None without one.
        cuts: of a trial node: the peers whose cables are pulled.
    """

    def __init__(
        self,
        config: NodeConfig,
        tag: MeshTag,
        security: NodeSecurity,
        *,
        on_change: Callable[[], None],
        replica: Replica | None = None,
        cuts: InjectedPartitions | None = None,
        files: NodeFiles | None = None,
    ) -> None:
        self._config = config
        self._security = security
        self._tag = tag
        self._on_change = on_change
        # A node without discovery does not look for the peers of its last run either.
        self._remembered = None if config.discovery == "none" else RememberedPeers(files or NodeFiles(config.data_path))
        # A trial cluster is on one machine, and its users wait for it to notice their faults.
        timing = gossip.LAN if cuts is None else gossip.LOCAL
        agent_config = _agent_config(config, tag, security.keyring, self._remembered, timing=timing)
        self._discoveries = agent_config.discoveries
        self._agent = gossip.Agent(agent_config, transport=None if cuts is None else cuts.transport(agent_config.bind))
        self._replica = replica
        self._lags = Lags(dict if replica is None else replica.applied_by_run, self._ask)
        # When members were last heard, as far as no link says it.
        self._heard_ns: dict[str, int] = {}
        self._reader: asyncio.Task[None] | None = None
        self._monitor_task: asyncio.Task[None] | None = None
        self._warnings = MemberWarnings(config.name, self._agent, cluster=config.cluster, tagged=tag.cluster)

    async def start(self) -> None:
        """Binds, announces this node, and begins to look for others.

        Raises:
            StartError: the port is taken, or discovery can't start.
        """
        events = self._agent.events()
        try:
            await self._agent.start()
        except gossip.PortTaken as error:
            raise StartError(f"{error}; set another by {how_to_set('gossip_port')}") from None
        except gossip.GossipError as error:
            raise StartError(str(error)) from None
        self._reader = asyncio.create_task(self._read(events), name="membership")
        self._monitor_task = asyncio.create_task(self._monitor(), name="own address")
        self._on_change()

    def went_read_only(self) -> None:
        """Tells the others that this node stores nothing any more."""
        self._publish_tag(dataclasses.replace(self._tag, is_read_only=True))

    def _publish_tag(self, tag: MeshTag) -> None:
        if tag != self._tag:
            self._tag = tag
            self._agent.set_tags({TAG: tag.encode()})

    def link_down(self, peer: str, reason: CloseReason, *, heard_ns: int) -> None:
        """The link to a peer is down; if the peer has not heard of this start of the node, it is announced again.

        Such a peer was cut off while the node was killed and came back, and would refuse each link until their next
        exchange.
        """
        self._heard(peer, heard_ns)
        self._lags.lost(peer, heard_s=heard_ns / 1e9)
        if reason is CloseReason.UNEXPECTED_PEER:
            with contextlib.suppress(gossip.GossipError):  # it is closed
                self._agent.announce_anew()

    async def leave(self) -> None:
        """Tells the others that this node departs by itself, and forgets them."""
        await self._agent.leave()
        if self._remembered is not None:
            await self._remembered.forget()

    async def aclose(self) -> None:
        """Leaves, and closes the sockets."""
        self._lags.close()
        await _end(self._monitor_task)  # first: it may be about to start discovery again
        if self._reader is not None:
            await self._agent.leave()
        await self._agent.close()
        await _end(self._reader)

    @property
    def address(self) -> str:
        """host:port that others use."""
        return str(self._agent.local.endpoint)

    def peers(self) -> dict[str, PeerAddress]:
        """The other nodes of this mesh that are not known to be gone, and where their links listen."""
        return {
            member.name: PeerAddress(member.endpoint.host, tag.link_port, tag.start_id)
            for member, tag in self._present()
            if member.name != self._config.name
        }

    def has(self, name: str) -> bool:
        """Whether a member of that name is in the table, in any state."""
        return any(member.name == name for member in self._agent.members())

    def is_present(self, name: str) -> bool:
        """Whether a member of that name is alive, or has time to refute that it is not; this node always is."""
        member = self._agent.member(name)
        return name == self._config.name or (member is not None and member.is_present)

    def is_suspect(self, name: str) -> bool:
        """Whether a member has not answered, and has time to refute that it is dead."""
        member = self._agent.member(name)
        return member is not None and member.state is gossip.MemberState.SUSPECT

    def remove(self, name: str) -> None:
        """Has all members forget a member that is gone."""
        self._agent.remove(name)

    def starts(self) -> dict[str, str]:
        """The live start of each node, this one included; start ids in hex."""
        return {member.name: tag.start_id.hex() for member, tag in self._present()}

    def read_only(self) -> set[str]:
        """Names of the nodes whose disk has failed."""
        return {member.name for member, tag in self._present() if tag.is_read_only}

    def lost(self) -> set[str]:
        """Names of the nodes that went out of reach without a word."""
        return {member.name for member, _ in self._nodes() if member.state is gossip.MemberState.DEAD}

    def unable(self) -> set[str]:
        """Names of the nodes that can't confirm writes for a majority: their disk has failed, or they lack state."""
        return {member.name for member, tag in self._present() if tag.is_read_only or tag.is_uncounted}

    def abilities(self) -> dict[str, frozenset[Ability]]:
        """The abilities of each node that earlier versions lack."""
        return {member.name: tag.abilities for member, tag in self._present()}

    def members(self, linked: Mapping[str, int]) -> list[Member]:
        """The whole table, foreign members too.

        Args:
            linked: the nodes to which a link is up, and when each was last heard by it, in monotonic nanoseconds.
        """
        now_ns, wall_ms = time.monotonic_ns(), time.time_ns() // _MS_NS
        own = {self._config.name: now_ns}
        views = []
        for member in sorted(self._agent.members(), key=lambda member: member.name):
            tags = member.tags
            tag = decode(tags.get(TAG, ""))
            heard_ns = max(each.get(member.name, 0) for each in (own, linked, self._heard_ns))
            views.append(
                Member(
                    name=member.name,
                    state=member.state.name.lower(),
                    address=str(member.endpoint),
                    incarnation=member.incarnation,
                    tags=tags,
                    linked=member.name in linked or member.name in own,
                    start_id=tag.start_id.hex() if tag is not None else "",
                    state_ms=max(0, now_ns - member.changed_ns) // _MS_NS,
                    heard_at_ms=wall_ms - (now_ns - heard_ns) // _MS_NS if heard_ns else 0,
                )
            )
        return views

    def warnings(self, voters: Collection[str], *, linked: Collection[str]) -> list[str]:
        """Warnings for an operator; see `MemberWarnings.shown`. `linked` are the nodes to which a link is up."""
        found = (each.trouble for each in self._discoveries if isinstance(each, gossip.MdnsDiscovery))
        ahead = self._replica.drifting if self._replica is not None else ()
        clocks = [Condition.CLOCK_AHEAD.says(name=name) for name in sorted(ahead)]
        present = [member for member, _ in self._present()]
        unlinked = {member.name for member in present} - {self._config.name, *linked}
        return [*self._warnings.shown(present, voters, unlinked), *clocks, *filter(None, found)]

    def counters(self) -> dict[str, int]:
        """Counts since the start, under the names that status shows."""
        counters = self._agent.counters
        return {
            "gossip.packets_received": counters.packets_received,
            "gossip.packets_sent": counters.packets_sent,
            "gossip.refutations": counters.refutations,
            "gossip.name_conflicts": counters.name_conflicts,
            "gossip.events_dropped": counters.events_dropped,
            **{f"gossip.rejected.{reason.value}": count for reason, count in counters.rejected.items()},
            **{f"gossip.probe.{outcome.value}": count for outcome, count in counters.probes.items()},
            **{f"gossip.member.{change.value}": count for change, count in counters.changes.items()},
        }

    def lags(self) -> list[PeerLag]:
        """How far the other nodes are behind this one, for those that have told it and have not left."""
        others = [member for member in self._agent.members() if member.name != self._config.name]
        peers = {member.name for member in others if member.state is not gossip.MemberState.LEFT}
        dead = {member.name for member in others if member.state is gossip.MemberState.DEAD}
        found = self._lags.of_peers(peers, dead)
        return [PeerLag(name=name, events=lag.events, ms=lag.ms) for name, lag in sorted(found.items())]

    async def lacking(self) -> dict[str, int]:
        """How many events each member lacks that answers now; none for those of older releases."""
        return await self._lags.asked()

    async def _ask(self, question: str, timeout_s: float) -> Mapping[str, bytes]:
        try:
            return await self._agent.query(question, timeout_s=timeout_s)
        except gossip.GossipError:  # it is closed, or asks too much already
            return {}

    def states(self) -> Counter[str]:
        """The number of this mesh's nodes in each state; other members, such as agents of Serf, don't count."""
        return Counter(member.state.name.lower() for member, _ in self._nodes())

    def _present(self) -> Iterator[tuple[gossip.Member, MeshTag]]:
        return ((member, tag) for member, tag in self._nodes() if member.is_present)

    def _nodes(self) -> Iterator[tuple[gossip.Member, MeshTag]]:
        for member in self._agent.members():
            tag = decode(member.tags.get(TAG, ""))
            if tag is not None and tag.cluster == self._tag.cluster:
                yield member, tag

    async def _read(self, events: gossip.EventStream) -> None:
        async for event in events:
            self._warnings.take(event)
            if isinstance(event, gossip.MemberEvent):
                level = logging.WARNING if event.change is gossip.MemberChange.DIED else logging.INFO
                logs.event(_LOG, level, f"member.{event.change.value}", member=event.member.name)
                self._remember()
                self._on_change()
                if event.change is gossip.MemberChange.JOINED:
                    names = {member.name for member in self._agent.members()}
                    self._heard_ns = {name: at_ns for name, at_ns in self._heard_ns.items() if name in names}
            elif isinstance(event, gossip.ProbeFinished) and event.outcome is not gossip.ProbeOutcome.FAILED:
                self._heard(event.target, time.monotonic_ns())
            elif isinstance(event, gossip.Query) and event.name == QUERY:
                with contextlib.suppress(gossip.GossipError):  # a member may ask without having to
                    event.respond(self._lags.answer())
            elif isinstance(event, gossip.KeyringChanged):
                self._security.keys_changed()

    def _heard(self, name: str, at_ns: int) -> None:
        self._heard_ns[name] = max(at_ns, self._heard_ns.get(name, 0))

    async def _monitor(self) -> None:
        """Keeps the others informed of this node's address, and of whether it counts in majorities."""
        interface: str | None = None
        while True:
            if self._config.advertise is None:
                with contextlib.suppress(OSError):  # too many files are open: the next look will tell
                    known = addresses()
                    # Looked up each time: an address may pass to a bridge that is made of its interface.
                    interface = known.get(self._agent.local.endpoint.host, interface)
                    await self._update_address(successor(self._agent.local.endpoint.host, interface, known))
            await asyncio.sleep(OWN_CHECK_S)
            # Most nodes have caught up by the first look, so that the tag stays as it is.
            if self._replica is not None:
                self._publish_tag(dataclasses.replace(self._tag, is_uncounted=not self._replica.is_reconciled))

    async def _update_address(self, now: str | None) -> None:
        before = self._agent.local.endpoint.host
        if before == now:
            self._warnings.lost_address(None)
        elif now is None or not ipaddress.ip_address(self._config.bind).is_unspecified:
            self._warnings.lost_address(before)
        else:
            logs.event(_LOG, logging.WARNING, "address.changed", before=before, now=now)
            with contextlib.suppress(gossip.GossipError):  # discovery finds no network; the members are told
                await self._agent.move(now)

    def _remember(self) -> None:
        if self._remembered is not None:
            own = self._config.name
            self._remembered.note((each.name, str(each.endpoint)) for each, _ in self._present() if each.name != own)


async def _end(task: asyncio.Task[None] | None) -> None:
    if task is not None:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


def _agent_config(
    config: NodeConfig,
    tag: MeshTag,
    keyring: gossip.Keyring | None,
    remembered: RememberedPeers | None = None,
    *,
    timing: gossip.SwimConfig = gossip.LAN,
) -> gossip.AgentConfig:
    bind = ipaddress.ip_address(config.bind)
    advertise = config.advertise or (guess_address(bind.version) if bind.is_unspecified else None)
    discoveries: tuple[gossip.Discovery, ...] = ()
    if config.discovery == "mdns":
        interfaces = () if bind.is_unspecified else ("127.0.0.1",) if bind.is_loopback else (config.bind,)
        discoveries = (gossip.MdnsDiscovery(interfaces),)
    contacts = tuple(gossip.Endpoint(*split_address("join", address)) for address in config.join)
    if config.discovery == "dns":
        discoveries, contacts = (gossip.DnsDiscovery(contacts),), ()
    if remembered is not None:
        discoveries = (*discoveries, remembered)
    try:
        return gossip.AgentConfig(
            name=config.name,
            bind=gossip.Endpoint(config.bind, config.gossip_port),
            advertise=gossip.Endpoint(advertise, 0) if advertise is not None else None,
            cluster=config.cluster,
            tags={TAG: tag.encode()},
            join=contacts,
            discoveries=discoveries,
            is_insecure=config.insecure,
            # The label is bound into each sealed packet: a key that two clusters share by mistake does not join them.
            swim=dataclasses.replace(
                timing,
                keyring=keyring,
                label=_label(config) if keyring is not None else "",
                networks_allowed=config.gossip_allow,
            ),
            serf=gossip.SerfConfig(),
        )
    except gossip.ConfigError as error:
        raise ConfigError(str(error)) from None


def _label(config: NodeConfig) -> str:
    return config.cluster if config.gossip_label is None else config.gossip_label
