"""The setting `remote`: which actor systems run in other meshes, and at which addresses."""

import ipaddress
import re
from collections.abc import Mapping, Sequence
from typing import Final

from crdtmesh.common.text_files import saved_value
from crdtmesh.errors import ConfigError

SYSTEMS_MAX: Final = 512
"""Each system takes a connection, and an equal share of the calls in flight: at this number, 64 calls."""

TLS_PREFIX: Final = "tls:"

# A system's name is also the name of its credential files.
SYSTEM_NAME: Final = re.compile(r"\w[\w.-]{0,127}")
_ADDRESS: Final = re.compile(r"(?:tls:)?(?:\[(?P<v6>[0-9A-Fa-f:.]+)\]|(?P<host>[\w.-]+)):(?P<port>[0-9]{1,5})")
_EXAMPLE: Final = "for example billing=tls:10.0.0.5:9980,tls:10.0.0.6:9980"


def parse_remotes(rules: Sequence[str], *, own_system: str, is_insecure: bool) -> dict[str, list[str]]:
    """Returns the addresses of each system. An address without `SYSTEM=` belongs to the system before it.

    Raises:
        ConfigError: a rule is malformed, names `own_system`, or would send calls over a network without TLS.
    """
    found: dict[str, list[str]] = {}
    system = ""
    for item in filter(None, map(str.strip, re.split("[,\n]", ",".join(rules)))):
        name, equals, address = map(str.strip, item.rpartition("="))
        if equals:
            system = name
        if not SYSTEM_NAME.fullmatch(system):
            raise ConfigError(f"remote: expected SYSTEM=ADDRESS, got {item!r:.64}; {_EXAMPLE}")
        if system == own_system:
            raise ConfigError(
                f"remote: {system!r} is also this node's own system, and cannot be both local and remote; "
                "remove it, or set another --system"
            )
        _check_address(address, is_insecure=is_insecure)
        found.setdefault(system, []).append(address)
    if len(found) > SYSTEMS_MAX:
        raise ConfigError(f"remote: expected at most {SYSTEMS_MAX} systems, got {len(found)}")
    return found


def _check_address(address: str, *, is_insecure: bool) -> None:
    match = _ADDRESS.fullmatch(address)
    if match is None or not 0 < int(match["port"]) <= 65_535 or match["host"] == "tls":
        raise ConfigError(f"remote: expected tls:HOST:PORT of a gRPC endpoint, got {address!r:.64}; {_EXAMPLE}")
    if not (address.startswith(TLS_PREFIX) or is_insecure or _is_loopback(match["v6"] or match["host"])):
        raise ConfigError(f"remote: calls to {address} would not be encrypted; write tls:{address}, or set --insecure")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def nats_advice(environment: Mapping[str, str], *, has_remotes: bool) -> dict[str, str]:
    """Returns what to use instead of each variable that turns on NATS in Spawn's proxy."""
    advice = {}
    if saved_value(environment.get("SPAWN_USE_INTERNAL_NATS", "")).lower() == "true" and not has_remotes:
        advice["SPAWN_USE_INTERNAL_NATS"] = "to call another mesh's system, set CRDTMESH_REMOTE=SYSTEM=tls:HOST:9980"
    if saved_value(environment.get("SPAWN_PUBSUB_ADAPTER", "")).lower() == "nats":
        advice["SPAWN_PUBSUB_ADAPTER"] = (
            "broadcasts stay in this mesh, and other programs subscribe at one of its nodes"
        )
    return advice
