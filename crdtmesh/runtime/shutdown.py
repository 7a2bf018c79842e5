"""The steps in which a runtime, or one of its hosts, stops taking work."""

from crdtmesh.runtime.errors import ShuttingDown
from crdtmesh.runtime.events import OffersChanged
from crdtmesh.runtime.messages import HostId
from crdtmesh.runtime.routing.last_turns import running_turns
from crdtmesh.runtime.topics.publishing import SPAWN_ACTION
from crdtmesh.runtime.wiring import Parts


class Shutdown:
    """A node calls `finish_jobs`, `finish_tasks`, `drain`, `end_drain` and, if it leaves, `depart`, in that order."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._kernel = parts.kernel
        self._has_drain_ended = False
        self._is_departing = False

    def host_draining(self, host: HostId, left_ms: int) -> None:
        """Records what remains of a host's drain timeout. Call it before `host_finishing` and `host_leaving`."""
        if (record := self._parts.hosts.get(host)) is not None:
            record.drain_ends_ns = self._kernel.now_ns + left_ms * 1_000_000

    def finish_jobs(self) -> None:
        """Starts no new jobs from here on. Everything else continues, because running jobs may make calls."""
        self._parts.hosts.finish_all()
        self._kernel.emit(OffersChanged())
        self._parts.jobs.owners_changed()

    def finish_tasks(self, host: HostId | None = None) -> None:
        """Starts no further durable call or message on this node or on one host, and recalls the prefetched ones.

        Other calls continue, because the running handlers may make calls.
        """
        if host is None:
            self._parts.recalls.stop()
        elif (record := self._parts.hosts.get(host)) is not None:
            self._parts.recalls.stop(record)

    def has_tasks(self, host: HostId | None = None) -> bool:
        """Whether this node, or one host, has durable calls or messages in flight. Complexity: O(calls in flight)."""
        if host is None:
            return bool(self._parts.recalls.in_flight())
        record = self._parts.hosts.get(host)
        return record is not None and bool(self._parts.recalls.in_flight(record))

    def has_turns(self, host: HostId) -> bool:
        """Whether a host has turns in flight, other than jobs."""
        record = self._parts.hosts.get(host)
        return record is not None and bool(running_turns(record))

    def begin_last_turns(self, host: HostId) -> None:
        """Lets a host's running turns call those of its actors that have no other host. Call `host_leaving` next."""
        hosts, offers = self._parts.hosts, self._parts.remote_offers
        if (record := hosts.get(host)) is None:
            return
        record.last_definitions = {
            address: definition
            for address, definition in record.definitions.items()
            if hosts.per_node.includes(address) or not offers.nodes(address)
        }
        if record.last_definitions:
            record.last_turns = running_turns(record)
            hosts.leaving[host] = record

    def has_last_turns(self, host: HostId) -> bool:
        """Whether a turn of `begin_last_turns` has yet to end. Once none has, the host takes no further call."""
        leaving = self._parts.hosts.leaving
        if host in leaving and not any(number in self._kernel.live for number in leaving[host].last_turns):
            leaving.pop(host).last_turns.clear()
        return host in leaving

    def drain(self, left_ms: int = 0) -> None:
        """Refuses new calls of clients and peers from now on. Calls that were already accepted run to completion.

        Args:
            left_ms: what remains of the drain timeout. Response streams end before then.
        """
        self.finish_tasks()
        self._parts.turnless.promote()
        self._parts.router.is_draining = True
        self._parts.shared_calls.tick(now_ns=self._kernel.now_ns)
        self._parts.router.cancellation.end_streams(self._kernel.now_ns + left_ms * 1_000_000)
        self._parts.jobs.drain()
        self._parts.rights.stop()

    @property
    def is_drained(self) -> bool:
        """Whether the runtime is shutting down, has collected all replies for sending, and awaits no peer."""
        if not self._parts.router.is_draining or self._parts.router.pacer.message_count:
            return False
        return not self._parts.replies.are_awaited and self._parts.requests.is_idle

    def end_drain(self) -> None:
        """Records that the node no longer waits for calls in flight, because they have ended or took too long."""
        self._has_drain_ended = True
        self._parts.router.pacer.abandon()

    def depart(self) -> None:
        """Records that this drained node begins to hand its state over, because it will not return."""
        self._is_departing = True

    def refuse_if_departing(self) -> None:
        """Guards a write that is not a call, and that a drained node therefore still accepts and stores.

        Raises:
            ShuttingDown: the write might reach no other node before this node's store is discarded.
        """
        if self._is_departing:
            raise ShuttingDown

    @property
    def refuses_spawns(self) -> bool:
        """Whether the drain waits for no call that could spawn. Spawns do not count, or they would prolong it."""
        if not self._parts.router.is_draining:
            return False
        turns = self._kernel.live.values()
        return self._has_drain_ended or all(each.caller is None or each.action == SPAWN_ACTION for each in turns)
