"""Discovery by DNS: names that an operator or an orchestrator keeps up to date.

A plain name (`mesh.example`) is resolved to its A and AAAA records, combined with the port given with the name. A name
that begins with an underscore (`_crdtmesh._udp.mesh.example`) is a service, whose SRV records give names and ports.
Names are resolved periodically, because their addresses change.

Candidates are not trusted, so forged DNS responses can cause only a bounded number of contact attempts.
"""

import asyncio
import contextlib
import importlib
import ipaddress
import logging
import random
import secrets
from collections.abc import Sequence

from gossip.discovery.base import OnCandidate, Rounds
from gossip.discovery.static import RESOLVE_INTERVAL_S, addresses_of, resolve
from gossip.errors import ConfigError
from gossip.identity import Endpoint

_LOG = logging.getLogger("gossip.discovery")

ADDRESSES_MAX = 256
"""Maximum number of candidates per round, equal to the agent's limit. If there are more, a random sample is used."""

NAMES_MAX = 32
"""Maximum number of names for one agent; each costs a lookup per round."""

INTERVAL_MIN_S = 0.1
"""Minimum interval between rounds. A shorter interval would only load the name server."""


class DnsDiscovery(Rounds):
    """Periodically offers the addresses that names resolve to; it announces nothing.

    Args:
        names: plain names with their port, or services; the port given with a service is not used.
        interval_s: time between rounds, in seconds.
        server: name server for services; None takes those of `/etc/resolv.conf`, and its search list. Plain names go
            through the system's resolver.

    Raises:
        ConfigError: no names, too many, or an interval that is too short.
    """

    def __init__(
        self, names: Sequence[Endpoint], *, interval_s: float = RESOLVE_INTERVAL_S, server: Endpoint | None = None
    ) -> None:
        if not 1 <= len(names) <= NAMES_MAX:
            raise ConfigError(f"expected 1 to {NAMES_MAX} names to look up, got {len(names)}")
        if interval_s < INTERVAL_MIN_S:
            raise ConfigError(f"expected interval_s of at least {INTERVAL_MIN_S}, got {interval_s}")
        super().__init__(interval_s)
        self._names = tuple(names)
        self._server = server
        self._rng = random.Random(secrets.randbits(64))  # noqa: S311 - only samples candidates

    async def _offer(self, on_candidate: OnCandidate) -> None:
        answers = await asyncio.gather(*(self._look_up(name) for name in self._names))
        found = list(dict.fromkeys(endpoint for endpoints in answers for endpoint in endpoints))
        for endpoint in self._rng.sample(found, min(len(found), ADDRESSES_MAX)):
            on_candidate(endpoint)

    async def _look_up(self, name: Endpoint) -> list[Endpoint]:
        if not name.host.startswith("_"):
            return await resolve(name)
        # Importing dnspython takes about 100 ms, so only agents with a service name pay for it, and not on the loop.
        service_records = await asyncio.to_thread(importlib.import_module, "gossip.discovery.service_records")
        try:
            records = await service_records.look_up_service(name.host, server=self._server)
        except OSError as error:
            _LOG.warning("discovery.unresolved host=%.64r error=%.128r", name.host, error)
            return []
        targets = await asyncio.gather(*(_resolve_target(Endpoint(record.target, record.port)) for record in records))
        return [endpoint for endpoints in targets for endpoint in endpoints]


async def _resolve_target(target: Endpoint) -> list[Endpoint]:
    """Resolves the target of an SRV record to its addresses.

    The name is fully qualified, so it is first resolved with a trailing dot. Otherwise `mesh.example` would be tried as
    `mesh.example.DOMAIN` for each domain of the search list, where a wildcard record could return an unrelated address.
    The name without the dot is the fallback, because hosts files list names that way.
    """
    if not _is_address(target.host):
        with contextlib.suppress(OSError):
            return await addresses_of(Endpoint(f"{target.host}.", target.port))
    return await resolve(target)


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
