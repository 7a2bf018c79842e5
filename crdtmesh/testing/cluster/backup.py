"""The backup on which a rehearsal starts, and the check that its data cannot reach real services."""

import socket
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from crdtmesh.config.settings import NodeConfig
from crdtmesh.crdts.core.clock import BOUND_AHEAD_MS
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.node.cores import make_replica
from crdtmesh.node.data.backups import OWN_ROWS
from crdtmesh.node.data.store_access import storage_keys
from crdtmesh.node.node import Node
from crdtmesh.node.rights.counter_rights import all_counters
from crdtmesh.node.rights.own_rights import reclaim_runs
from crdtmesh.persistence.base import StoreMeta
from crdtmesh.persistence.copies import file_source
from crdtmesh.persistence.errors import StoreForeign
from crdtmesh.persistence.row_codec import RowCodec
from crdtmesh.persistence.threaded import load_snapshot
from crdtmesh.replication.log.checkpoint import CLOCK_KEY
from crdtmesh.runtime.state.counter_shares import rights_in
from crdtmesh.testing.cluster.deployment import COUNT_MAX, host_of
from crdtmesh.testing.cluster.simulation import TEST, Machine
from crdtmesh.testing.cluster.world.store_image import StoreImage, records_of

_LOOPBACK: Final = ("lo", "lo0", "loopback_0")
_PLACEHOLDERS: Final = ("erspan0", "gre0", "gretap0", "ip6_vti0", "ip6gre0", "ip6tnl0", "ip_vti0", "sit0", "tunl0")
"""Linux puts these into every network namespace once their module is loaded. A tunnel alone reaches nothing."""


def require_no_network() -> None:
    """Raises `RuntimeError` if the machine has a network. Libraries in C would bypass the replaced sockets."""
    if names := [name for _, name in socket.if_nameindex() if name not in (*_LOOPBACK, *_PLACEHOLDERS)]:
        raise RuntimeError(
            f"this machine has the network interface {names[0]}, so handlers could send the backup's data to real "
            "services; run `unshare -rn pytest ...`, use a container without a network, or pass allow_network=True"
        )


class Backup:
    """The decrypted rows of a backup, in memory. The file is only read.

    Attributes:
        voters: the names of the nodes. Under other names, they would wait for these forever.

    Raises:
        StorageError: the file is missing or damaged, or needs another key or a newer version.
        ConfigError: the key file holds no keys.
        ValueError: the voters cannot be simulated.
    """

    def __init__(self, file: Path, key_file: Path | None = None) -> None:
        if not file.is_file():
            raise StoreForeign(f"there is no backup {file}; name a file that `crdtmesh backup` has written")
        config = NodeConfig(name="reader", storage_key_file=key_file)
        codec = RowCodec(storage_keys(config))
        self._image = StoreImage()
        with file_source(file) as source:
            codec.admit(source.meta.encryption, source.where)
            self._image.apply(records_of(load_snapshot(source.snapshot, codec)))
        replica = make_replica(config)
        replica.load(self._image.load())
        self.cluster = source.meta.cluster
        self.voters = replica.voter_list().voters or (source.meta.node,)
        if len(self.voters) > COUNT_MAX:
            raise ValueError(f"{file} has {len(self.voters)} voters, but at most {COUNT_MAX} nodes can be simulated")
        if taken := {TEST, *map(host_of, self.voters)}.intersection(self.voters):
            raise ValueError(f"{file} has the voter {min(taken)!r}, but that name is reserved for the test or a host")
        bound = self._image.state.get(CLOCK_KEY)
        self._written_ms = round(file.stat().st_mtime * 1_000) if bound is None else int.from_bytes(bound, "big")
        self._stock_holders = {
            key: [run.hex() for run, amount in rights_in(replica, key).items() if amount]
            for key in all_counters(replica)
        }

    def start_ms(self, now_ms: int | None) -> int:
        """Returns the starting time, by default that of the last write. Raises `ValueError` for an earlier time."""
        if now_ms is not None and now_ms < self._written_ms - BOUND_AHEAD_MS:
            written = datetime.fromtimestamp(self._written_ms // 1_000, UTC)
            raise ValueError(f"now: expected a time after the backup's last write, which was at {written}")
        return max(now_ms or 0, self._written_ms)

    def restore(self, machine: Machine, cluster: str) -> None:
        """Fills a machine's disk, as `crdtmesh restore` does."""
        state = dict(self._image.state)
        for key, rewrite in OWN_ROWS.items():
            if key in state and (row := rewrite(state.pop(key), machine.name)):
                state[key] = row
        machine.disk.image = StoreImage(state, list(self._image.log))
        machine.disk.meta = StoreMeta(node=machine.name, cluster=cluster)

    async def reclaim_stock(self, node: Node) -> None:
        """Gives one node the rights of all bounded counters.

        `Node.reclaim` would leave out those of the non-voters, which never return in a rehearsal.
        """
        await reclaim_runs(PendingCalls(node.engine), self._stock_holders.items())
