"""Renews this node's certificate: finds an issuer, and retries after a failure. `identity.renewal` has the rules."""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import Final

import gossip
from crdtmesh.identity.errors import IdentityError
from crdtmesh.node.security.trust import Trust
from crdtmesh.node.security.trust_streams import exchange
lazy from crdtmesh.identity.renewal import is_due, is_urgent

CHECK_INTERVAL_S: Final = 2.0
# If no node has the CA's key, each attempt costs a handshake with every peer, for months.
RETRY_S_MAX: Final = 900.0


class Renewer:
    """Keeps the certificate of one node fresh.

    Args:
        peers: returns the gossip addresses of the linked nodes that support the trust exchange.
        is_only_member: returns whether the mesh has no other node, not even an absent one.
    """

    def __init__(
        self,
        trust: Trust,
        *,
        peers: Callable[[], Mapping[str, gossip.Endpoint]],
        is_only_member: Callable[[], bool],
    ) -> None:
        self._trust = trust
        self._security = trust.security
        self._peers = peers
        self._is_only_member = is_only_member

    async def run(self) -> None:
        """Renews the certificate whenever it is due, until cancelled. A change of the peers ends the backoff."""
        tried: Mapping[str, gossip.Endpoint] = {}
        tried_s = backoff_s = 0.0
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            now_s, peers = time.time(), self._peers()
            if not self._security.validity.covers(now_s):
                self._security.fall_back()
            if not is_due(self._security.validity, now_s) or self._security.is_isolated:
                backoff_s = 0.0
                continue
            if peers != tried:
                backoff_s = 0.0
            if abs(now_s - tried_s) >= backoff_s:
                tried, tried_s = peers, now_s
                backoff_s = min(2 * backoff_s + 1, RETRY_S_MAX)
                await self.renew()

    async def renew(self) -> None:
        """Makes one attempt, and records why it failed for the expiry warning."""
        security = self._security
        try:
            request = security.signing_request()
            await (self._renew_here(request) if security.is_issuer else self._renew_at_peer(request))
        except (IdentityError, OSError) as error:
            security.renewal_obstacle = str(error)
        else:
            security.renewal_obstacle = None

    async def _renew_at_peer(self, request: bytes) -> None:
        obstacle = "no reachable node of this version has the CA's key and renews certificates"
        for name, endpoint in sorted(self._peers().items()):
            response = await exchange(self._trust, endpoint, request)
            if response is None:
                continue
            if response.message.refusal:
                obstacle = f"{name} refused, because {response.message.refusal}"
            elif response.message.certificate:
                try:
                    self._security.install(response.message.certificate)
                except IdentityError as error:
                    self._trust.refuse_renewal(error, name)
                    obstacle = str(error)
                else:
                    return
        raise IdentityError(obstacle)

    async def _renew_here(self, request: bytes) -> None:
        """Signs this node's own request once a peer confirms the time, or when it can't wait for a peer any longer.

        With a clock that is months ahead, it would replace its certificate with one that its peers can't accept yet.
        If that happens because there was no peer to ask, `run` falls back once the clock is corrected.
        """
        security = self._security
        responses = await asyncio.gather(*(exchange(self._trust, each) for each in self._peers().values()))
        times_s: list[float] = [response.message.time_s for response in responses if response is not None]
        now_s = time.time()
        if not (times_s or self._is_only_member() or is_urgent(security.validity, now_s)):
            raise IdentityError("no other node is reachable to confirm this machine's clock")
        witness_s = min(times_s, key=lambda time_s: abs(time_s - now_s), default=now_s)
        security.install(security.issue(request, security.name, security.certificate, witness_s=witness_s))
