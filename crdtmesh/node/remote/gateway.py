"""Starts a node's connections to remote systems, and describes them for `status` and the metrics."""

import asyncio
import os
import time
from collections import Counter
from collections.abc import Iterator
from typing import Final

from crdtmesh.config.remotes import nats_advice
from crdtmesh.config.settings import NodeConfig
from crdtmesh.engine.engine import Engine
from crdtmesh.node.background import end_task, start_task
from crdtmesh.node.remote.batches import Origin
from crdtmesh.node.remote.mesh_id import MeshId
from crdtmesh.node.security.expiry import date_text, ends_soon
from crdtmesh.node.warnings.active import ActiveWarnings
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability.remotes import RemoteRow
lazy from crdtmesh.node.remote.connection import Connection
lazy from crdtmesh.node.remote.credentials import CredentialFiles

# A line that is down overnight is normal, and a backlog that outlasts a working day is not.
BACKLOG_WARNING_S: Final = 24 * 3_600


class Gateway:
    """The connections of one node. A node without the setting `remote` has none, but still shows the backlog."""

    def __init__(self, config: NodeConfig, engine: Engine, *, mesh_key: bytes) -> None:
        self._config = config
        self._engine = engine
        self._systems = engine.runtime.remote_systems
        mesh_id = MeshId(engine)
        # The settings still tell two meshes apart if one was restored from the other's backup.
        settings_key = mesh_key + config.cluster.encode()
        self._origin = Origin(f"{config.cluster}/{config.name}", lambda: settings_key + mesh_id.read().encode())
        self._connections: dict[str, Connection] = {}
        self._files: dict[str, CredentialFiles] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._noted = ActiveWarnings()

    def start(self) -> None:
        """Begins to connect. The node starts even if the other meshes, or the credentials, are missing."""
        for variable, advice in nats_advice(os.environ, has_remotes=bool(self._config.remote)).items():
            self._noted.note(Condition.NATS_IGNORED, variable, variable=variable, advice=advice)
        if not self._config.remote:
            return
        folder = self._config.remote_dir or self._config.identity.path / "remote"
        for system, addresses in self._config.remote_systems.items():
            files = self._files[system] = CredentialFiles(folder, system)
            self._connections[system] = Connection(system, addresses, files, self._origin, self._engine)
            self._tasks.append(start_task(self._connections[system].run(), name=f"remote {system}"))
        self._engine.hooks.remote_calls_queued = lambda system: self._connections[system].wake()

    async def aclose(self) -> None:
        """Closes the connections."""
        await asyncio.gather(*map(end_task, self._tasks))

    def rows(self) -> list[RemoteRow]:
        """Returns the connection and the backlog of each remote system."""
        if not self._systems.names:
            return []
        now_ms = self._engine.agreed_ms()
        backlog: Counter[str] = Counter()
        oldest_ms: dict[str, int] = {}
        for count in self._engine.runtime.calls.counts():
            system = count.actor.system
            backlog[system] += count.waiting + count.running
            oldest_ms[system] = min(oldest_ms.get(system, now_ms), count.oldest_due_ms or now_ms)
        return [
            self._row(system)._replace(
                backlog=backlog[system], oldest_s=(now_ms - oldest_ms.get(system, now_ms)) / 1000
            )
            for system in sorted(self._systems.names)
        ]

    def _row(self, system: str) -> RemoteRow:
        systems = self._systems
        problem = systems.problem(system)
        if systems.is_connected(system):
            return RemoteRow(system, connected=True, route=self._connections[system].address)
        if gateways := systems.connected_gateways(system):
            return RemoteRow(system, connected=True, route=f"through {', '.join(gateways)}", problem=problem)
        if system not in systems.configured:
            problem = f"see crdtmesh status on {', '.join(systems.gateways(system))}"
        return RemoteRow(system, connected=False, problem=problem)

    def warnings(self) -> Iterator[str]:
        """Yields the warnings for `status`."""
        yield from self._noted.shown()
        for row in self.rows():
            if row.problem and row.connected:
                yield Condition.REMOTE_THROUGH_PEER.says(system=row.system, problem=row.problem)
            elif row.problem:
                yield Condition.REMOTE_UNAVAILABLE.says(system=row.system, problem=row.problem)
            if row.oldest_s >= BACKLOG_WARNING_S:
                hours = int(row.oldest_s // 3_600)
                yield Condition.REMOTE_BACKLOG_OLD.says(system=row.system, count=row.backlog, hours=hours)
        for system, files in self._files.items():
            for path, end_s in files.expiries_s().items():
                if ends_soon(end_s, now_s=time.time()):
                    yield Condition.REMOTE_CERTIFICATE_ENDS.says(system=system, path=path, at=date_text(end_s))
