"""Flow control between a node and a host: limits the turns that the host has received and not started.

Only the node can refuse a waiting call as `not_applied`, or let another call pass it. A backlog must therefore build up
in the node, and not in the host. The host reports how many turns it has started and how long that took, and the node
keeps about `AHEAD_NS` of such work ahead of it. A handler that blocks the host closes the window. A handler that
suspends does not, so the number of running turns is not limited.

The window counts turns, and a few quick turns widen it. During a backlog it therefore also closes once the turns in it
are expected to take that long, or else blocking turns could fill it.
"""

from collections import deque
from typing import Final, TypeAlias

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.model.queue_times import Pace

Handler: TypeAlias = tuple[ActorAddress, str]
"""The actor and action of a call, which are all that its cost is estimated from."""

AHEAD_NS: Final = 50_000_000
"""The unstarted work that a host may have. It hides the round trip to the node, and is what any other call waits."""

SIZE_INITIAL: Final = 8
"""The window before the host has reported. It is small because the first turns of a burst may all be slow."""

# While calls wait for the window, each started turn widens it by this many, so it quadruples with each round trip.
_GROWTH: Final = 3


class ActionPaces:
    """The pace of one queue for each action, because a slow action says nothing about a quick one.

    A burst may be spread over so many named actors that none of them is measured often enough. The pace of all actions
    of the same name stands in for theirs.

    Attributes:
        since_ns: when the queue last made progress; 0 while it is not being measured.
    """

    def __init__(self) -> None:
        self.since_ns = 0
        self._paces: dict[tuple[ActorAddress | None, str], Pace] = {}

    def record(self, call: Handler, count: int, elapsed_ns: int) -> None:
        """Records how long `count` calls like this one took."""
        actor, action = call
        for key in ((declared_as(actor), action), (None, action)):
            if key not in self._paces:
                self._paces[key] = Pace()
            self._paces[key].record(count, elapsed_ns)

    def cost_ns(self, call: Handler) -> int:
        """Returns how long a call is expected to occupy the queue's server; 0 if that is unknown."""
        actor, action = call
        own, named = self._paces.get((declared_as(actor), action)), self._paces.get((None, action))
        named_ns = 0 if named is None else named.item_ns
        return named_ns if own is None else own.at_most(named_ns)

    def longest_ns(self, call: Handler) -> int:
        """Returns the highest recent sample of the actions with this call's name; 0 if there is none."""
        _, action = call
        pace = self._paces.get((None, action))
        return 0 if pace is None else pace.longest_ns

    def remaining_ns(self, calls: list[Handler], now_ns: int) -> int:
        """Returns how long the server still needs for the calls that it has. It is working on the first of them."""
        costs = [self.cost_ns(call) for call in calls]
        return sum(costs) - min(costs[0], now_ns - self.since_ns) if costs else 0


class StartWindow:
    """The window of one host.

    Attributes:
        unstarted: the calls whose turns were sent and not reported as started, in order.
        size: the limit of `unstarted`.
        share: a lower limit while one of several waiting actors is served; otherwise 0.
        is_asked: the host was asked for a report, and has not sent one since.
        paces: how fast the host starts turns while calls wait for it.
        latencies: how long a turn takes meanwhile, from its dispatch to its result.
        slowest_ns: the longest that such a call took from its arrival, since the last check of the backlog.
    """

    def __init__(self) -> None:
        self.unstarted: deque[Handler] = deque()
        self.size = SIZE_INITIAL
        self.share = 0
        self.is_asked = False
        self.paces = ActionPaces()
        self.latencies = ActionPaces()
        self.slowest_ns = 0
        self._used_max = 0
        self._unreported_ns = 0
        # In a backlog: the expected cost of `unstarted`, the time that `paces` has measured, and the host's part of it.
        self._cost_ns = self._measured_ns = self._busy_ns = 0

    def sent_in_backlog(self, call: Handler) -> None:
        """Closes the window if the turn that was just added to `unstarted` has filled it with work."""
        self._cost_ns += self.paces.cost_ns(call)
        # A pace includes the time in which a distant host waited for turns, which must not narrow its window further.
        if self._cost_ns * self._busy_ns > AHEAD_NS * self._measured_ns:
            self.size = min(self.size, len(self.unstarted))

    def started(self, count: int, busy_ns: int, *, is_awaited: bool, now_ns: int) -> None:
        """Handles a host's report that it has started `count` turns in `busy_ns`. `is_awaited`: calls wait for it."""
        unstarted, paces = self.unstarted, self.paces
        used = len(unstarted)
        if used > self._used_max:  # noqa: PLR1730 - `max` is slower, and this runs for every batch
            self._used_max = used
        if count > used:  # noqa: PLR1730 - as above; only a faulty host reports too many
            count = used
        busy_ns += self._unreported_ns
        # An async handler's start may be reported before it blocks the host. Its time then comes with its result alone.
        self._unreported_ns = 0 if count else busy_ns
        if not count:
            return
        self.is_asked = False
        if is_awaited and paces.since_ns:
            self._measured_ns += now_ns - paces.since_ns
            self._busy_ns += min(busy_ns, now_ns - paces.since_ns)
            for number in range(1, count + 1):
                # A host reports as soon as it has blocked for a while, so a slow turn is the last of its report.
                paces.record(unstarted.popleft(), 1, now_ns - paces.since_ns if number == count else 0)
        elif count == used:
            unstarted.clear()
        else:
            for _ in range(count):
                unstarted.popleft()
        paces.since_ns = now_ns if is_awaited else 0
        if is_awaited:
            self.size += _GROWTH * count
            self._cost_ns = sum([paces.cost_ns(call) for call in unstarted])
        if self.size * busy_ns > AHEAD_NS * count:
            self.size = max(1, AHEAD_NS * count // busy_ns)

    def rest(self) -> None:
        """Forgets a backlog that has ended, and narrows the window to its recent use, as TCP does after a pause."""
        self.size = min(self.size, max(SIZE_INITIAL, 2 * self._used_max))
        self._used_max = self._cost_ns = self._measured_ns = self._busy_ns = 0
        self.paces = ActionPaces()
        self.latencies = ActionPaces()
