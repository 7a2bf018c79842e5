"""Warnings about members, derived from the gossip events that `Membership` forwards."""

import errno
import socket
import time
from collections.abc import Callable, Collection
from typing import Final

import gossip
from crdtmesh.links.security import is_loopback
from crdtmesh.node.mesh_tag import TAG, decode
from crdtmesh.node.warnings.active import ActiveWarnings
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.node.warnings.failed_joins import FailedJoins
from crdtmesh.node.warnings.name_conflicts import NameConflicts
from crdtmesh.node.warnings.voter_warnings import voter_warnings

_REJECTED_PACKETS: Final = (Condition.OTHER_KEYS, Condition.HIDDEN)
_OTHER_KEYS: Final = frozenset({gossip.RejectReason.DECRYPTION, gossip.RejectReason.LABEL})

ADDRESS_AWAITED_S: Final = 180.0
"""How long a missing address is no fault. A laptop wakes before its Wi-Fi, and a router starts slower than a node."""


class MemberWarnings:
    """Derives warnings from the events of a gossip agent.

    Args:
        tagged: the cluster's hash as it appears in tags; see `cluster_hash`.
        enrolled: returns the members of this node's stored mesh, whether or not they run.
    """

    def __init__(
        self,
        node: str,
        agent: gossip.Agent,
        *,
        cluster: str,
        tagged: str,
        enrolled: Callable[[], Collection[str]] = tuple,
    ) -> None:
        self._node = node
        self._cluster = cluster
        self._tagged = tagged
        self._agent = agent
        self._noted = ActiveWarnings()
        self._contacts = FailedJoins(lambda: any(name != node for name in enrolled()))
        self._conflicts = NameConflicts()

    def take(self, event: gossip.Event) -> None:
        """Updates the warnings for one gossip event."""
        if isinstance(event, gossip.MemberEvent):
            if event.change is gossip.MemberChange.JOINED:
                self._name_accepted(event.member.name)
                if is_unreachable_from(self._address, event.member.endpoint.host):
                    self._noted.log(Condition.APART, self._apart(event.member))
                if self._is_of_another_cluster(event.member):
                    self._noted.log(Condition.OTHER_CLUSTER, self._ignored(event.member))
        elif isinstance(event, gossip.Established):
            self._name_accepted(self._node)
        elif isinstance(event, gossip.ProbeFinished):
            member = self._agent.member(event.target)
            if member is not None and event.outcome is gossip.ProbeOutcome.ACKED:
                for condition in _REJECTED_PACKETS:
                    self._noted.end(condition, member.endpoint.host)
        elif isinstance(event, gossip.JoinFinished):
            self._contacted(event)
        elif isinstance(event, gossip.PacketRejected):
            if event.reason in _OTHER_KEYS and event.source is not None:
                # Usually `certs init` was run on two machines, or a node was away while keys were rotated.
                self._noted.note(Condition.OTHER_KEYS, event.source.host, host=event.source.host)
            elif event.reason is gossip.RejectReason.LOOPBACK and event.source and not is_here(event.source.host):
                host = event.source.host
                self._noted.note(Condition.HIDDEN, host, host=host, announcement=event.detail)
        elif isinstance(event, gossip.NameConflict):
            self._name_contested(event)

    def _name_accepted(self, name: str) -> None:
        self._conflicts.end(name)
        self._noted.end(Condition.NAME_TAKEN, name)

    def _name_contested(self, event: gossip.NameConflict) -> None:
        holder = self._agent.member(event.name)
        is_lasting = self._conflicts.report(event.name, now_s=time.monotonic())
        if is_lasting and holder is not None and holder.state is gossip.MemberState.ALIVE:
            is_ours = event.claimant == self._agent.local.endpoint
            other = event.holder if is_ours else event.claimant
            self._noted.note(Condition.NAME_TAKEN, event.name, name=event.name, other=other)

    def lost_address(self, address: str | None) -> None:
        """Records that this machine has lost the announced address. None means that the address is valid."""
        if address is None:
            self._noted.end(Condition.ADDRESS_LOST)
            self._noted.end(Condition.NO_ADDRESS)
        else:
            self._noted.note_lasting(Condition.ADDRESS_LOST, ADDRESS_AWAITED_S, address=address)

    def lacks_address(self, bind: str) -> None:
        """Records that the node has had no address since its start."""
        self._noted.note_lasting(Condition.NO_ADDRESS, ADDRESS_AWAITED_S, bind=bind)

    def check_api_address(self, address: str) -> None:
        """Warns while the machine lacks the address of the endpoints."""
        if is_here(address):
            self._noted.end(Condition.NO_API_ADDRESS)
        else:
            self._noted.note_lasting(Condition.NO_API_ADDRESS, ADDRESS_AWAITED_S, address=address)

    def shown(
        self, present: Collection[gossip.Member], voters: Collection[str], unlinked: Collection[str] = ()
    ) -> list[str]:
        """Returns the warnings that currently apply.

        Args:
            present: members that are nodes of this mesh, including this node.
            voters: names of the voters.
            unlinked: present members without a link. They can't confirm writes, regardless of their gossip state.
        """
        found = self._noted.shown()
        found += [self._apart(each) for each in present if is_unreachable_from(self._address, each.endpoint.host)][:1]
        if len(present) <= 1:  # otherwise the clusters may share a gossip network on purpose
            others = (each for each in self._agent.members() if each.is_present and self._is_of_another_cluster(each))
            found += [self._ignored(each) for each in others][:1] or self._contacts.shown(now_s=time.monotonic())
        return found + voter_warnings(self._node, [each for each in present if each.name not in unlinked], voters)

    @property
    def _address(self) -> str:
        return self._agent.local.endpoint.host

    def _contacted(self, event: gossip.JoinFinished) -> None:
        if event.error is not None and self._noted.shown(*_REJECTED_PACKETS):
            return  # another warning already gives the cause, which is not a closed port
        is_alone = not any(each.is_present and each.name != self._node for each in self._agent.members())
        self._contacts.finished(str(event.endpoint), event.error, is_alone=is_alone, now_s=time.monotonic())

    def _is_of_another_cluster(self, member: gossip.Member) -> bool:
        tag = decode(member.tags.get(TAG, ""))
        return tag is not None and tag.cluster != self._tagged

    def _ignored(self, member: gossip.Member) -> str:
        return Condition.OTHER_CLUSTER.says(name=member.name, address=member.endpoint, cluster=self._cluster)

    def _apart(self, member: gossip.Member) -> str:
        return Condition.APART.says(address=self._address, name=member.name, host=member.endpoint.host)


def is_unreachable_from(own: str, other: str) -> bool:
    """Returns True if this node announces a loopback address and the other node is on another machine."""
    return is_loopback(own) and not is_loopback(other) and not is_here(other)


def is_here(host: str) -> bool:
    """Returns whether an address belongs to this machine. Returns True if that can't be determined."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))  # sends nothing
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL
    return True
