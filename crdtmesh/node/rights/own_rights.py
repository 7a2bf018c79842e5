"""Recovery of bounded-counter rights that earlier runs of this data directory held when they ended.

A run that crashed, or that had no peer to hand its rights to, leaves them at its replica id. The next run takes them
back by itself. Of two copies of a directory only one may: both would spend the same stock. So a run first writes its
own id under the gone one, as a value that all voters agree on (`runtime.state.linearizable_registers`), and only if
there is none yet.

Claims chain: run 3 may take over the rights that run 2 had claimed of run 1, once it has won the id of run 2.

Clients may come before the node has joined. The first update that lacks such rights has them taken back, and waits for
that (`runtime.routing.router`). Without one the recovery waits until the start has succeeded: each run that takes
rights back leaves a row in their counters, and a node may fail to start a thousand times.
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

# Each start without a majority adds one; claims go back run by run.
RUNS_MAX: Final = 64

_TIMEOUT_MS: Final = 5_000
_RETRY_S: Final = 0.5

STARTUP_WAIT_S: Final = 5.0
"""How long after its start a node has updates wait for the rights. By then a majority has answered, or is away."""

_PREFIX: Final = "rights\x1f"

# Counters between two turns of the event loop: some 10 ms.
_AT_ONCE: Final = 256


class NotAgreed(Exception):
    """The decision of the voters is not known here; trying again does no harm."""


def begin_run(files: NodeFiles, replica_id: bytes) -> list[str]:
    """Notes the replica id of this run; those of earlier ones in hexadecimal, oldest first.

    It comes before the first client: rights of an id that was not noted are lost with it when the node is killed.
    """
    earlier = _read(files)
    _write(files, [*earlier, replica_id.hex()])
    return earlier[-RUNS_MAX:]


def forget_run(files: NodeFiles, replica: Replica, *, has_started: Callable[[], bool]) -> None:
    """Takes this run off the list if it ends before it has started, unless it has rights by then, or a claim to some.

    A node that is started again and again, as while its port is taken, would else push out those that have some.
    """
    own = replica.replica_id.hex()
    if not (has_started() or held(replica, {own}) or _has_claimed(replica, own)):
        _write(files, [each for each in _read(files) if each != own])


def _read(files: NodeFiles) -> list[str]:
    try:
        data = files.read(RUNS)
        return [] if data is None else [bytes.fromhex(each).hex() for each in json.loads(data)["replica_ids"]]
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
    """Recovery of the rights of earlier runs; updates that lack them wait for it.

    Args:
        earlier: the result of `begin_run`.
        engine: of the node; no client has come yet.
    """

    def __init__(self, earlier: Sequence[str], engine: Engine) -> None:
        self._earlier = earlier
        self._engine = engine
        self._wanted = asyncio.Event()
        rights = held(engine.replica, set(earlier))
        engine.woken().await_rights(key for counters in rights.values() for key in counters)
        self._recovery = asyncio.create_task(self._keep_taking_back(), name="rights")

    def want(self) -> None:
        """An update lacks rights: begins the recovery, if it has not begun."""
        self._wanted.set()

    def started(self) -> None:
        """The node has joined, and serves: begins the recovery; updates wait for it for STARTUP_WAIT_S at most."""
        self.want()
        asyncio.get_running_loop().call_later(STARTUP_WAIT_S, self._nothing_awaited)

    def close(self) -> None:
        """Ends the recovery."""
        self._recovery.cancel()

    async def _keep_taking_back(self) -> None:
        """Takes the rights of earlier runs back as soon as this node has caught up and a majority answers."""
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
                break  # the log says of a disk that it failed
            await asyncio.sleep(_RETRY_S)
        self._nothing_awaited()

    def _nothing_awaited(self) -> None:
        self._engine.woken().await_rights(())


async def take_back(engine: Engine, calls: PendingCalls, earlier: Sequence[str]) -> int:
    """Reclaims the rights of earlier runs; the number of counters.

    Args:
        calls: towards it.
        earlier: replica ids in hexadecimal, oldest first.

    Raises:
        NotAgreed: no majority answered, a voter is of a version that can't agree, or a counter's actor was too busy.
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
    """Takes over the rights of a run, in the queues of the actors that have these states."""
    claim = (Operation("reclaim", (gone,)),)
    updates = [Update(key, claim, timeout_ms=_TIMEOUT_MS, wants_value=False) for key in counters]
    for reply in await asyncio.gather(*map(calls.update, updates)):
        # An operator may have reclaimed them by hand meanwhile.
        if not (isinstance(reply, CallFailure) and reply.code is ErrorCode.INVALID_OPERATION):
            _require_done(reply)


async def _is_won(calls: PendingCalls, gone: str, own: str, won: set[str]) -> bool:
    """Whether this run, or one whose id it has won, holds a replica id."""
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
    """Whether the voters have agreed on this run as the heir of an earlier one."""
    claims = (replica.read(key) for key in replica.keys(MESH_SYSTEM, _PREFIX, type_name=OPAQUE_TYPE))
    return any(claim is not None and claim.value() == replica_id for claim in claims)
