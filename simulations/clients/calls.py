"""Call server of one node: accepts clients' calls as the node's edge does, without gRPC.

Calls go to actors, to the state, or to the services `State` and `Actors`. A call that is unanswered when the node's
process dies has the outcome `unknown`.
"""

from functools import partial
from typing import Final

from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.replication.levels import READ_LEVEL_METADATA, WRITE_LEVEL_METADATA, parse_level
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import CallExtra, HostId, ReplyColumns
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler
from crdtmesh.wire import payloads, values
from crdtmesh.wire.gen.crdtmesh.v1.values_pb2 import Value
from simulations.clients.history import Call, Outcome, Route, outcome_of_failure
from simulations.clients.workload import Done
from simulations.world.edge import Aborted, Edge
from simulations.world.hosts import APPLY, CALL_LABEL
from simulations.world.recorder import label, voters_of
from simulations.world.trace import Trace

READ_ACTION: Final = "get"


class CallServer:
    """Passes clients' calls to the engine of one node process.

    Args:
        engine: the node's engine.
        loop: the event loop of the node's process.
        scheduler: provides virtual time.
        trace: records every reply.
        node: the node's name, for the trace.

    Attributes:
        edge: the service `State`.
    """

    def __init__(self, engine: Engine, *, loop: VirtualLoop, scheduler: Scheduler, trace: Trace, node: str) -> None:
        self._engine = engine
        self._loop = loop
        self._scheduler = scheduler
        self._trace = trace
        self._node = node
        # Open calls, each with the hosts that were connected at its start. A node without a host forwards calls.
        self._open: dict[int, tuple[Call, Done, tuple[HostId, ...]]] = {}
        self._caller = engine.open_caller(self)
        self.edge = Edge(engine, scheduler=scheduler)

    def submit(self, call: Call, done: Done) -> None:
        """Submits a call. `done` is called exactly once, even if the node dies."""
        self._open[call.number] = (call, done, self._hosts())
        self._loop.call_soon(self._begin, call)

    def lost(self) -> None:
        """Ends all open calls with an unknown outcome, because the node's process has ended."""
        for number in list(self._open):
            self._complete(number, Outcome.UNKNOWN, "the node is gone")

    def deliver_replies(self, columns: ReplyColumns) -> None:
        """Passes the engine's replies to the waiting clients."""
        for number, type_url, payload in zip(columns.ids, columns.type_urls, columns.payloads, strict=True):
            if number in self._open:
                call = self._open[number][0]
                if not call.is_update and type_url:
                    call.value = values.plain_from_value(Value.FromString(payload))[1]
                self._complete(number, Outcome.OK, "")
        for failure in columns.failures:
            self._complete(failure.id, *outcome_of_failure(failure))

    def _begin(self, call: Call) -> None:
        if call.level != "local":
            call.voters = self._voters(call)
            call.needed = _needed(call.level, call.voters)
        address = ActorAddress(call.key.system, call.key.key)
        timeout_ms = call.timeout_ns // MILLISECOND_NS
        if call.route in {Route.EDGE, Route.ACTORS}:
            self._loop.create_task(self._serve(call))
        elif call.route is Route.ACTOR:
            action = APPLY if call.is_update else READ_ACTION
            type_url, payload = (
                payloads.encode(values.mutations_to_bytes(call.operations)) if call.is_update else ("", b"")
            )
            level_name = WRITE_LEVEL_METADATA if call.is_update else READ_LEVEL_METADATA
            extra = CallExtra({CALL_LABEL: str(call.number), level_name: call.level}, None)
            invocation = (call.number, address, action, type_url, payload, timeout_ms, extra)
            self._engine.woken().invoke(self._caller, [invocation])
        elif call.is_update:
            level = parse_level(call.level)
            update = Update(call.key, label(call), level=level, ttl_ms=call.ttl_ms, timeout_ms=timeout_ms)
            self._engine.woken().update(self._caller, call.number, update)
        else:
            self._loop.create_task(self._read(call))

    def _voters(self, call: Call) -> frozenset[str]:
        return voters_of(self._engine.replica, call.key.system)

    def _hosts(self) -> tuple[HostId, ...]:
        return tuple(self._engine._sinks.hosts)

    async def _serve(self, call: Call) -> None:
        try:
            await self.edge.serve(call)
        except Aborted as error:
            outcome = Outcome.FAILED if error.is_certain else Outcome.UNKNOWN
            self._complete(call.number, outcome, error.reason)
        except TimeoutError:
            self._complete(call.number, Outcome.UNKNOWN, "TIMEOUT: no answer in time")
        else:
            self._complete(call.number, Outcome.OK, "")

    async def _read(self, call: Call) -> None:
        view = self._engine.replica.read(call.key)
        value = view.value() if view is not None else None
        try:
            await self._engine.committed()
        except CommitLost as error:
            self._complete(call.number, Outcome.UNKNOWN, str(error))
        else:
            call.value = value
            self._complete(call.number, Outcome.OK, "")

    def _complete(self, number: int, outcome: Outcome, reason: str) -> None:
        entry = self._open.pop(number, None)
        if entry is None:
            return
        call, done, hosts = entry
        if outcome is Outcome.OK and call.level != "local":
            # The voter list may have grown since the update was sent. Assume the smaller quorum.
            voters = self._voters(call)
            call.needed = min(call.needed, _needed(call.level, voters))
            call.voters |= voters
            if call.route is Route.ACTOR and not (hosts and hosts == self._hosts()):
                call.voters = frozenset()  # another node may have used its own voter list
        call.outcome = outcome
        call.reason = reason
        call.completed_ns = self._scheduler.now_ns
        self._trace.note("reply", self._node, number, outcome, reason, repr(call.value))
        # Run the client's callback outside this node's loop.
        self._scheduler.after(0, partial(done, call))


def _needed(level: str, voters: frozenset[str]) -> int:
    return max(1, {"majority": len(voters) // 2 + 1, "all": len(voters)}.get(level, 2))
