"""Remote systems: actor systems that run in another mesh, and the nodes of this mesh that can reach them.

A node whose setting `remote` names a system is a *gateway* to it. Gateways announce their systems and whether they are
connected, so the nodes of a mesh may differ in the setting. For routing and for the ownership of durable calls, a
connection takes the place of a host.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ErrorCode, RegistrationRefused
from crdtmesh.runtime.state.linearizable_registers import current
from crdtmesh.runtime.workflow import Invocation

SITE_ID_KEY: Final[EntryKey] = mesh_kinds.SITE_ID.key()
"""The register with the id by which other meshes recognise this mesh. It is linearizable, so the id never changes."""


class RemoteSystems:
    """What this node knows about the systems of other meshes.

    Attributes:
        configured: the systems to which this node is a gateway.
        names: all systems whose calls leave the mesh, through this node or another.
        policy: given a calling actor, a target and an action, returns why the node's policies forbid the call, or
            None. The attribute is None if the runtime has no endpoints, and so no policies.
    """

    def __init__(self, configured: Sequence[str]) -> None:
        self.configured = frozenset(configured)
        self.names = self.configured
        self.policy: Callable[[ActorAddress, ActorAddress, str], str | None] | None = None
        # For each system, why this node is not connected; "" if it is. It has no entry before the first attempt ends.
        self._problems: dict[str, str] = {}
        self._gateways: Mapping[str, Mapping[str, bool]] = {}
        self._hosting: Mapping[str, str] = {}

    def set_gateways(self, gateways: Mapping[str, Mapping[str, bool]]) -> None:
        """Replaces the other gateways (`Announcements.gateways`). Call `set_hosting` afterwards."""
        self._gateways = gateways

    def set_hosting(self, hosting: Mapping[str, str]) -> None:
        """Replaces the systems that have a host in this mesh, each with the name of one such node.

        A wrong setting on one node must not redirect a working system, so a host takes precedence over other gateways.
        """
        self._hosting = hosting
        self.names = self.configured.union([system for system in self._gateways if system not in hosting])

    def set_problem(self, system: str, problem: str) -> None:
        """Records why this node is not connected to a system; an empty text means that it is connected."""
        self._problems[system] = problem

    def problem(self, system: str) -> str:
        """Returns why this gateway cannot forward calls; empty if it can, or is making its first connection."""
        if node := self._hosting.get(system):
            return f"it is both remote and local, because node {node} has a host for it; stop that host or unset remote"
        return self._problems.get(system, "")

    def is_connected(self, system: str) -> bool:
        """Whether this node can forward a call now."""
        return system in self._problems and not self.problem(system)

    def announced(self) -> dict[str, bool]:
        """Returns this gateway's systems, and whether it has a connection to each."""
        return {system: self._problems.get(system) == "" for system in sorted(self.configured)}

    def gateways(self, system: str) -> list[str]:
        """Returns the other nodes that have the setting for a system, including absent nodes."""
        return sorted(self._gateways.get(system, ()))

    def connected_gateways(self, system: str) -> list[str]:
        """Returns the other live nodes that can forward a call now."""
        if system in self._hosting:
            return []
        return [node for node in self.gateways(system) if self._gateways[system][node]]

    def state_refusal(self, system: str, is_live: Callable[[str], bool]) -> str:
        """Returns why a client may not use a system's entries here, or "". An absent gateway does not count."""
        if system not in self.names or not (system in self.configured or any(map(is_live, self.gateways(system)))):
            return ""
        return f"system {system!a} is remote, so its state is not here; call its actors, or connect to that mesh"

    def lane_of(self, actor: ActorAddress) -> ActorAddress:
        """Returns the address of the task list for an actor's durable calls.

        The instances of a remote template share one, so that they cannot use up the calls in flight to their system.
        """
        return declared_as(actor) if actor.system in self.configured else actor

    def check_registration(self, definitions: Sequence[ActorDefinition], is_live: Callable[[str], bool]) -> None:
        """Raises `RegistrationRefused` if a host declares an actor of a remote system, whose backlog it would take.

        An absent gateway does not count, because it may have stopped over a wrong setting.
        """
        for system in sorted(self.names.intersection([definition.address.system for definition in definitions])):
            nodes = ["this node"] if system in self.configured else []
            nodes += [f"node {node}" for node in self.gateways(system) if is_live(node)]
            if nodes:
                raise RegistrationRefused(
                    f"system {system!r} cannot be both local and remote: remove it from the setting remote of "
                    f"{', '.join(nodes[:8])}, or connect the host to the other mesh"
                )

    def refusal(self, system: str, metadata: Mapping[str, str]) -> str | None:
        """Returns why a new call for a remote system is not accepted, or None."""
        return only_local("jobs", system) if JOB_METADATA in metadata else None

    def effect_refusal(self, source: ActorAddress, effect: Invocation) -> tuple[ErrorCode, str] | None:
        """Returns why a turn may not request an effect, or None.

        Unlike a local effect, a remote one is checked against the policies, because the other mesh does not learn which
        actor calls.
        """
        if effect.actor.system not in self.names:
            return None
        if refusal := self.refusal(effect.actor.system, effect.metadata):
            return ErrorCode.INVALID_REQUEST, refusal
        target = remote_address(effect.actor, effect.templates)
        if self.policy is not None and (reason := self.policy(source, target, effect.action)):
            return ErrorCode.FORBIDDEN, f"effect {effect.action} of {target}: {reason}"
        return None


def site_id(replica: Replica) -> str:
    """Returns the value of `SITE_ID_KEY`; empty until `durable.delivery.sites.site_calls` has created it."""
    value, _ = current(replica.read(SITE_ID_KEY))
    return value if isinstance(value, str) else ""


def backlog_refusal(system: str, waiting: int, added: int, backlog_max: int) -> str | None:
    """Returns why `added` durable calls for a remote system cannot join those that wait, or None if they can."""
    if waiting + added <= backlog_max:
        return None
    return (
        f"{waiting} durable calls wait for remote system {system!r}, and {added} more would exceed remote_backlog_max "
        f"({backlog_max}); crdtmesh status shows why they wait"
    )


def remote_address(actor: ActorAddress, templates: Sequence[str]) -> ActorAddress:
    """Returns the address for one of Spawn's requests, without the lookup that needs the other mesh's actors."""
    return actor._replace(parent=next((name for name in templates if name != actor.name), actor.parent))


def only_local(feature: str, system: str) -> str:
    """Returns the message that refuses a feature, named in the plural, for a remote system."""
    return f"system {system!r} is remote, and {feature} stay within a mesh; use a call, or connect to that mesh"
