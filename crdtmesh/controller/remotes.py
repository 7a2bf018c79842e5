"""Calls between systems: which systems are connected, and at which addresses. Pure.

Two systems of one Kubernetes cluster are connected only if both opt in. A system elsewhere is named with its addresses
and a Secret.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.config.remotes import parse_remotes
from crdtmesh.controller import names
from crdtmesh.controller.fields import Fields, Rejected, dns_label, object_name
from crdtmesh.errors import ConfigError

PATH: Final = "spec.externalInvocation"


class Outside(NamedTuple):
    """A system that this controller does not manage. `credentials` names a Secret with `authority.pem` and `token`."""

    name: str
    addresses: tuple[str, ...]
    credentials: str


class OptIn(NamedTuple):
    """The systems with which a system wants to exchange calls.

    Attributes:
        systems: those of this cluster; None for all that opt in too.
        outside: those of other clusters, which it calls.
        role: the role with which the systems of this cluster call it.
    """

    systems: tuple[str, ...] | None = ()
    outside: tuple[Outside, ...] = ()
    role: str = "client"

    def admits(self, system: str) -> bool:
        """Whether it opts in for a system of this cluster."""
        is_listed = self.systems is None or system in self.systems
        return is_listed and all(each.name != system for each in self.outside)


class Connections(NamedTuple):
    """The connections of one system.

    Attributes:
        partners: the systems of this cluster that it may call, and that may call it.
        awaited: the systems that it lists, and that are absent or do not admit it. They get no credentials, but stay
            in the nodes' setting, so that their durable calls wait.
        role: the role of the partners' tokens for this system.
    """

    partners: tuple[str, ...] = ()
    awaited: tuple[str, ...] = ()
    outside: tuple[Outside, ...] = ()
    role: str = "client"

    @property
    def setting(self) -> str:
        """The value of the nodes' setting `remote`."""
        inside = sorted((*self.partners, *self.awaited))
        rules = [f"{name}=tls:{names.remote_service(name)}.{name}:{names.GRPC_PORT}" for name in inside]
        return ",".join([*rules, *map(_rule, self.outside)])

    @property
    def notes(self) -> tuple[str, ...]:
        """A message for each listed system that is not connected."""
        return tuple(f"{PATH}.systems: {name} (it is absent, or does not opt in for this one)" for name in self.awaited)


def read_opt_in(name: str, spec: Fields) -> OptIn:
    """Reads `externalInvocation` as in Spawn 1. Without its `enabled`, the switches of Spawn 2 decide.

    Raises:
        Rejected: names the first field that cannot be used.
    """
    section = spec.section("externalInvocation", ("enabled", "externalConnectorRef", "systems", "remotes", "role"))
    if "enabled" in section:
        is_enabled = section.flag("enabled")
    else:
        features = spec.section("cluster").section("features")
        is_enabled = any(features.section(key).flag("enabled") for key in ("nats", "multiCluster"))
        if not is_enabled and ("systems" in section or "remotes" in section):
            raise Rejected(f"{PATH}.enabled: this field is required with systems or remotes")
    if not is_enabled:
        return OptIn()
    systems = [
        dns_label(each, f"{PATH}.systems", length_max=names.SYSTEM_NAME_MAX) for each in section.texts("systems")
    ]
    outside = tuple(map(_outside, section.sections("remotes", ("name", "addresses", "credentialsSecretRef"))))
    taken = {name, *systems}
    for each in outside:
        if each.name in taken:
            raise Rejected(f"{PATH}.remotes: {each.name} is this system itself, or is listed twice")
        taken.add(each.name)
    role = section.text("role") if "role" in section else "client"
    if role not in ("client", "caller"):
        raise Rejected(f"{PATH}.role: expected client or caller, got {role!r:.64}")
    return OptIn(tuple(systems) if "systems" in section else None, outside, role)


def connections_of(name: str, opt_ins: Mapping[str, OptIn]) -> Connections:
    """Returns a system's connections, given what each system of the cluster has opted in for."""
    own = opt_ins.get(name, OptIn())
    partners = [
        other for other in sorted(opt_ins) if other != name and own.admits(other) and opt_ins[other].admits(name)
    ]
    awaited = sorted(set(own.systems or ()) - {name, *partners})
    return Connections(tuple(partners), tuple(awaited), own.outside, own.role)


def _outside(fields: Fields) -> Outside:
    found = Outside(
        dns_label(fields.text("name"), f"{fields.path}.name", length_max=names.SYSTEM_NAME_MAX),
        tuple(fields.texts("addresses")),
        object_name(fields.text("credentialsSecretRef"), f"{fields.path}.credentialsSecretRef"),
    )
    try:
        parsed = parse_remotes([_rule(found)], own_system="", is_insecure=False)
    except ConfigError:
        parsed = {}
    if list(parsed) != [found.name]:
        raise Rejected(f"{fields.path}.addresses: expected a list of tls:HOST:PORT, got {list(found.addresses)!r:.80}")
    return found


def _rule(system: Outside) -> str:
    return f"{system.name}={','.join(system.addresses)}"
