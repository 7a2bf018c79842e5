"""The seeker: contacts the join list and the candidates that discovery finds, so that an agent joins and rejoins."""

import asyncio
from collections.abc import Callable

from gossip.discovery.candidates import Candidates
from gossip.discovery.static import RESOLVE_INTERVAL_S, Seeds
from gossip.driver import CoreDriver
from gossip.identity import Endpoint
from gossip.outputs import Event, Outgoing
from gossip.serf.layer import Serf
from gossip.swim import Swim


class Seeker:
    """Starts the joins of one running agent.

    Args:
        seeds: the join list.
        is_leaving: returns True once the agent has begun to leave, which ends the periodic joins.
    """

    def __init__(
        self, swim: Swim | Serf, driver: CoreDriver[Outgoing, Event], seeds: Seeds, *, is_leaving: Callable[[], bool]
    ) -> None:
        self._swim = swim
        self._driver = driver
        self._seeds = seeds
        self._is_leaving = is_leaving
        self._candidates = Candidates()

    def on_candidate(self, endpoint: Endpoint, alias_of: str = "") -> None:
        """Records an endpoint that discovery has found, and contacts it if it is new."""
        if endpoint == self._swim.local.endpoint:
            return
        if self._candidates.offer(endpoint, now_ns=self._driver.now_ns(), alias_of=alias_of):
            self._contact_candidates()

    def on_joined(self, endpoint: Endpoint) -> None:
        """Records a successful join."""
        self._candidates.responded(endpoint)

    def contacts(self) -> dict[str, set[Endpoint]]:
        """Returns the known endpoints of the other nodes; see `Agent.contacts`."""
        members = self._swim.members()
        contacts: dict[str, set[Endpoint]] = {member.name: {member.endpoint} for member in members}
        names = {member.endpoint: member.name for member in members}
        for endpoint, alias_of in self._candidates.attributed(set(contacts)):
            contacts.setdefault(alias_of or names.get(endpoint, str(endpoint)), set()).add(endpoint)
        del contacts[self._swim.local.name]
        return contacts

    def reset_backoff(self) -> None:
        """Has the next round contact all candidates."""
        self._candidates.reset_backoff(now_ns=self._driver.now_ns())

    async def run(self, interval_s: float) -> None:
        """Periodically contacts the discovered candidates, and also the join list while this node is alone.

        Endpoints on the join list also become candidates. If both sides of a partition were restarted, no node is alone
        and none remembers the other side, so only the list can reconnect them. Their addresses may have changed, so a
        node that is not alone still resolves the list every `RESOLVE_INTERVAL_S`.
        """
        swim, driver = self._swim, self._driver
        resolve_ns = 0
        while True:
            seeds: list[Endpoint] = []
            if not self._is_leaving():
                is_alone = not any(m.is_present and m.name != swim.local.name for m in swim.members())
                if is_alone or driver.now_ns() >= resolve_ns:
                    seeds = [seed for seed in await self._seeds.addresses() if seed != swim.local.endpoint]
                    resolve_ns = driver.now_ns() + int(RESOLVE_INTERVAL_S * 1e9)
                if is_alone:
                    swim.join(seeds, now_ns=driver.now_ns())
                    driver.flush()
                self._contact_candidates()
                for seed in seeds:
                    # Offered after `_contact_candidates`, so that the seeds are not dialled twice in this round.
                    self._candidates.offer(seed, now_ns=driver.now_ns())
            await asyncio.sleep(interval_s)

    def _contact_candidates(self) -> None:
        swim, driver = self._swim, self._driver
        present = {member.name: member.endpoint for member in swim.members() if member.is_present}
        endpoints = set(present.values())
        due = self._candidates.take_due(now_ns=driver.now_ns(), is_member=endpoints.__contains__, present=present)
        if due:
            swim.join(due, now_ns=driver.now_ns())
            driver.wake()
