"""Routes the runtime's outputs to the connected callers, hosts and subscribers."""

from __future__ import annotations

from collections.abc import Iterable

from crdtmesh.engine.action_times import ActionTimes
from crdtmesh.engine.ports import CallerSink, Counters, HostSink, SubscriberSink
from crdtmesh.runtime.messages import CallerId, HostId, Outgoing, ReplyColumns
from crdtmesh.runtime.refusals import for_caller


class Sinks:
    """The receivers of the runtime's outputs, by id.

    Args:
        counters: counts calls and their failures.

    Attributes:
        callers: receive replies, with failures already converted by `for_caller`.
        hosts: receive turns.
        subscribers: receive the messages of topics.
    """

    def __init__(self, counters: Counters) -> None:
        self.callers: dict[CallerId, CallerSink] = {}
        self.hosts: dict[HostId, HostSink] = {}
        self.subscribers: dict[CallerId, SubscriberSink] = {}
        self.times = ActionTimes()
        self._counters = counters
        self._ids = 0

    def new_id(self) -> int:
        """Returns an id that no caller, host or subscriber has had before."""
        self._ids += 1
        return self._ids

    def deliver(self, outgoing: Outgoing) -> None:
        """Delivers turns, replies and topic messages. Outputs for receivers that have disconnected are dropped."""
        for host, turns in outgoing.hosts:
            self.times.record_starts(turns)
            if (sink := self.hosts.get(host)) is not None:
                sink.deliver_turns(turns)
        for caller, replies in outgoing.callers:
            self._count(replies)
            if replies.failures:
                replies.failures = [for_caller(failure) for failure in replies.failures]
            if (receiver := self.callers.get(caller)) is not None:
                receiver.deliver_replies(replies)
        for subscriber, published in outgoing.messages:
            if (topic_sink := self.subscribers.get(subscriber)) is not None:
                topic_sink.deliver_message(published)

    def notice(self, hosts: Iterable[HostId], message: str) -> None:
        """Sends a human-readable message to each of these hosts that is still connected."""
        for host in hosts:
            if (sink := self.hosts.get(host)) is not None:
                sink.deliver_notice(message)

    def _count(self, replies: ReplyColumns) -> None:
        self._counters.calls += len(replies.ids) + len(replies.failures)
        for failure in replies.failures:
            name = failure.code.name.lower()
            self._counters.failures[name] = self._counters.failures.get(name, 0) + 1
