"""Derives the ids of the jobs that durable work submits, so that each run of its turn names the same jobs."""

import hashlib
from collections.abc import Mapping
from typing import NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.sdk.transport.refs import ActorRef


class JobIds(NamedTuple):
    """The ids of one turn's jobs. `sdks/wire.md` specifies them for all SDKs.

    Attributes:
        seed: see `TurnExtra.job_seed`.
        aliases: see `TurnBatch.aliases`. Ids use stored names, because a release with new names may make the retry.
    """

    seed: str
    aliases: Mapping[str, str]

    def of(self, position: int, target: ActorRef, action: str, payload: bytes) -> str:
        """Returns the id of the job that a turn submits after `position` other effects."""
        system, name, parent = target
        declared = self._stored(system, "", parent or name)
        instance = name if parent else ""
        names = (self.seed, str(position), system, declared, instance, self._stored(system, declared, action), "")
        digest = hashlib.sha256("\x1f".join(names).encode() + payload).hexdigest()
        return f"{self.seed.partition('-')[0]}-j{min(position, 0xFFF):03x}{digest[:24]}"

    def _stored(self, system: str, actor: str, name: str) -> str:
        return self.aliases.get(INSTANCE_SEPARATOR.join((system, actor, name)), name)
