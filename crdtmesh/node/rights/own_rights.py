"""Recovery of bounded-counter rights that earlier runs of this data directory held when they ended.

A run that crashed, or had no peer to transfer its rights to, leaves them with its replica id. The next run reclaims
them automatically. If the directory was copied, only one copy may do so, because both would spend the same stock. A run
therefore first claims the old id: it writes its own id into a linearizable register for the old id, provided that the
register is empty (`runtime.state.linearizable_registers`).

Claims are transitive: once run 3 has claimed run 2, it may also take the rights that run 2 had claimed from run 1.

Clients may connect before the node has joined. The first update that lacks rights starts the recovery and waits for it
(`runtime.routing.router`). Otherwise the recovery begins only after a successful start, because each run that reclaims
rights adds a row to the counters, and a node may fail to start a thousand times.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.unary_calls import PendingCalls, Reply
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.node.background import start_task
from crdtmesh.node.rights.counter_rights import held
from crdtmesh.observability import logs
from crdtmesh.persistence.node_files import RUNS, NodeFiles
from crdtmesh.replication.agreement.registers import VERSION_BYTES
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import STATE_UNCHANGED, CallFailure
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2

_LOG: Final = logging.getLogger(__name__)

# How many replica ids of this node's earlier processes are remembered, to reclaim their bounded-counter rights. Each
# start without a majority adds an id whose rights cannot be reclaimed yet.
RUNS_MAX: Final = 64

_TIMEOUT_MS: Final = 5_000
_RETRY_S: Final = 0.5

STARTUP_WAIT_S: Final = 5.0
"""How long after startup a counter update waits for rights to be reclaimed from this node's earlier processes.

By then a majority has responded or is unavailable.
"""

_PREFIX: Final = "rights\x1f"

# Counters that are reclaimed in one batch, which occupies the event loop for about 10 ms.
_AT_ONCE: Final = 256


class NotAgreed(Exception):
    """The outcome of claiming an earlier process's counter rights is unknown. It is safe to retry."""


def begin_run(files: NodeFiles, replica_id: bytes) -> list[str]:
    """Records this process's replica id, and returns the ids of the node's earlier processes in hex, oldest first.

    Call it before serving clients. If the node is killed, the bounded-counter rights of an unrecorded id are not
    recovered.
    """
    earlier = _read(files)
    _write(files, [*earlier, replica_id.hex()])
    return earlier[-RUNS_MAX:]


def forget_run(files: NodeFiles, replica: Replica, *, has_started: Callable[[], bool]) -> None:
    """Forgets this process's replica id if its start failed and it neither holds nor has claimed counter rights.

    Otherwise repeated failed starts, for example while a port is taken, would push out the ids that do hold rights.
    """
    own = replica.replica_id.hex()
    if not (has_started() or held(replica, {own}) or _has_claimed(replica, own)):
        _write(files, [each for each in _read(files) if each != own])


def runs_in(data: bytes) -> list[str]:
    """Returns the replica ids in the contents of a node's file `RUNS`, in hex and oldest first."""
    return [bytes.fromhex(each).hex() for each in json.loads(data)["replica_ids"]]


def _read(files: NodeFiles) -> list[str]:
    try:
        data = files.read(RUNS)
        return [] if data is None else runs_in(data)
    except (OSError, ValueError, KeyError, TypeError) as error:
        logs.event(_LOG, logging.WARNING, "runs.unreadable", path=files.where(RUNS), reason=str(error))
        return []


def _write(files: NodeFiles, replica_ids: Sequence[str]) -> None:
    try:
        # A store writes in order, so the id is stored before any right that this run acquires.
        files.write(RUNS, json.dumps({"replica_ids": replica_ids[-RUNS_MAX:]}).encode(), wait=False)
    except OSError as error:  # the rights of this run can still be reclaimed by hand
        logs.event(_LOG, logging.WARNING, "runs.not_written", reason=str(error))


class OwnRights:
    """Reclaims the bounded-counter rights of this node's earlier processes. Updates that lack them wait.

    Args:
        earlier: the result of `begin_run`.
        engine: the node's engine, before it serves any client.
    """

    def __init__(self, earlier: Sequence[str], engine: Engine) -> None:
        self._earlier = earlier
        self._engine = engine
        self._wanted = asyncio.Event()
        rights = held(engine.replica, set(earlier))
        engine.woken().await_rights(key for counters in rights.values() for key in counters)
        self._recovery = start_task(self._keep_taking_back(), name="rights")

    def want(self) -> None:
        """Starts the recovery if it has not started. Called when an update lacks rights."""
        self._wanted.set()

    def started(self) -> None:
        """Starts the recovery once the node is serving. Updates wait for it for at most `STARTUP_WAIT_S` from now."""
        self.want()
        asyncio.get_running_loop().call_later(STARTUP_WAIT_S, self._nothing_awaited)

    def close(self) -> None:
        """Ends the recovery."""
        self._recovery.cancel()

    async def _keep_taking_back(self) -> None:
        """Reclaims the counter rights of earlier processes once this node has caught up and a majority responds."""
        await self._wanted.wait()
        calls = PendingCalls(self._engine)
        while True:
            try:
                if self._engine.replica.is_reconciled:
                    await take_back(self._engine, calls, self._earlier)
                    break
            except NotAgreed:
                pass
            except CommitLost:
                break  # a disk failure is logged elsewhere
            await asyncio.sleep(_RETRY_S)
        self._nothing_awaited()

    def _nothing_awaited(self) -> None:
        self._engine.woken().await_rights(())


async def take_back(engine: Engine, calls: PendingCalls, earlier: Sequence[str]) -> int:
    """Reclaims the bounded-counter rights of this node's earlier processes, and returns the number of counters.

    Args:
        calls: submits updates to the engine.
        earlier: replica ids in hexadecimal, oldest first.

    Raises:
        NotAgreed: no majority responded, a voter's version lacks ballots, or a counter's actor was too busy.
        CommitLost: this node's disk failed.
    """
    rights = held(engine.replica, set(earlier))
    if not rights:
        return 0
    own = engine.replica.replica_id.hex()
    won = {own}
    first = min(earlier.index(gone) for gone in rights)
    count = 0
    for gone in reversed(earlier[first:]):
        if not await _is_won(calls, gone, own, won):
            logs.event(_LOG, logging.WARNING, "rights.claimed_elsewhere", replica_id=gone)
            break
        won.add(gone)
        counters = [*rights.get(gone, ())]
        for begin in range(0, len(counters), _AT_ONCE):
            await _reclaim(calls, counters[begin : begin + _AT_ONCE], gone)
        count += len(counters)
    logs.event(_LOG, logging.INFO, "rights.taken_back", counters=count)
    return count


async def _reclaim(calls: PendingCalls, counters: Iterable[EntryKey], gone: str) -> None:
    """Reclaims the rights of one earlier process. The updates go through the mailboxes of the counters' actors."""
    claim = (Operation("reclaim", (gone,)),)
    updates = [Update(key, claim, timeout_ms=_TIMEOUT_MS, wants_value=False) for key in counters]
    for reply in await asyncio.gather(*map(calls.update, updates)):
        # An operator may have reclaimed them by hand meanwhile.
        if not (isinstance(reply, CallFailure) and reply.code is ErrorCode.INVALID_OPERATION):
            _require_done(reply)


async def _is_won(calls: PendingCalls, gone: str, own: str, won: set[str]) -> bool:
    """Tries to become the only process that may reclaim the counter rights of an earlier replica id.

    Returns True if this process holds that claim, directly or through an earlier process that it has claimed.
    """
    key = EntryKey(MESH_SYSTEM, f"{_PREFIX}{gone}", OPAQUE_TYPE)
    claim = Operation("compare_and_set", (None, own))
    kind, payload = _require_done(await calls.update(Update(key, (claim,), timeout_ms=_TIMEOUT_MS)))
    if kind != STATE_UNCHANGED:
        return True
    _, holder = values.plain_from_value(values_pb2.Value.FromString(payload[VERSION_BYTES:]))
    return holder in won


def _require_done(reply: Reply | CallFailure) -> Reply:
    if isinstance(reply, CallFailure):
        raise (CommitLost if reply.code is ErrorCode.STORAGE_FAILED else NotAgreed)(reply.message)
    return reply


def _has_claimed(replica: Replica, replica_id: str) -> bool:
    """Returns whether this process has won the claim to the counter rights of an earlier process."""
    claims = (replica.read(key) for key in replica.keys(MESH_SYSTEM, _PREFIX, type_name=OPAQUE_TYPE))
    return any(claim is not None and claim.value() == replica_id for claim in claims)
