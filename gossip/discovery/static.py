"""Discovery from a static list of addresses and DNS names."""

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence

from gossip.discovery.base import OnCandidate, Rounds
from gossip.errors import ConfigError
from gossip.identity import Endpoint

_LOG = logging.getLogger("gossip.discovery")

RESOLVE_INTERVAL_S = 30.0
"""Names are looked up again this often, since their addresses may change."""


async def resolve(endpoint: Endpoint) -> list[Endpoint]:
    """Returns an endpoint's IP addresses: an IP address unchanged, and none for a name that can't be resolved."""
    try:
        return await addresses_of(endpoint)
    except OSError as error:
        _LOG.warning("discovery.unresolved host=%.64r error=%s", endpoint.host, error)
        return []


class Seeds:
    """A join list, whose names are resolved on every use, because their addresses may change or not exist yet.

    Args:
        on_unresolved: called with the name and the reason whenever resolving fails. The failure is logged only once
            until the name resolves.
    """

    def __init__(self, endpoints: Sequence[Endpoint], *, on_unresolved: Callable[[Endpoint, str], None]) -> None:
        self._endpoints = tuple(endpoints)
        self._on_unresolved = on_unresolved
        self._logged: set[Endpoint] = set()

    async def addresses(self) -> list[Endpoint]:
        """Resolves all endpoints and returns their IP addresses."""
        found: list[Endpoint] = []
        for endpoint in self._endpoints:
            try:
                found += await addresses_of(endpoint)
                self._logged.discard(endpoint)
            except OSError as error:
                if endpoint not in self._logged:
                    self._logged.add(endpoint)
                    _LOG.warning("discovery.unresolved host=%.64r error=%s", endpoint.host, error)
                self._on_unresolved(endpoint, error.strerror or str(error))
        return found


async def addresses_of(endpoint: Endpoint) -> list[Endpoint]:
    """Returns the IP addresses of an endpoint.

    Raises:
        OSError: the name can't be resolved.
    """
    try:
        found = await asyncio.get_running_loop().getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_DGRAM)
    except UnicodeError:  # a label is empty or too long
        raise socket.gaierror(socket.EAI_NONAME, "not a valid host name") from None
    return list(dict.fromkeys(Endpoint(str(address[0]), int(address[1])) for *_, address in found))


class StaticDiscovery(Rounds):
    """Periodically offers the listed endpoints as candidates. It does not announce this node.

    Args:
        endpoints: where other nodes may listen; hosts may be DNS names.
        interval_s: how often names are looked up again.

    Raises:
        ConfigError: an interval that is not positive.
    """

    def __init__(self, endpoints: Sequence[Endpoint], *, interval_s: float = RESOLVE_INTERVAL_S) -> None:
        if interval_s <= 0:
            raise ConfigError(f"expected interval_s above 0, got {interval_s}")
        super().__init__(interval_s)
        self._endpoints = tuple(endpoints)

    async def _offer(self, on_candidate: OnCandidate) -> None:
        for endpoint in self._endpoints:
            for address in await resolve(endpoint):
                on_candidate(address)
