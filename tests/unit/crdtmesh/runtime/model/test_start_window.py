"""The window of a host holds little work, even after quick turns, and stays wide for a distant host."""

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.model.start_window import AHEAD_NS, StartWindow

ACTOR = ActorAddress("shop", "till")
QUICK, BLOCKING = (ACTOR, "echo"), (ACTOR, "add")
COSTS_NS = {QUICK: 20_000, BLOCKING: 20_000_000}


class Backlog:
    def __init__(self, round_trip_ns):
        self.window, self.now_ns, self.round_trip_ns = StartWindow(), 1, round_trip_ns

    def fill(self, call, most=10_000):
        window = self.window
        while len(window.unstarted) < min(most, window.size):
            window.unstarted.append(call)
            if window.paces.since_ns:
                window.sent_in_backlog(call)
        return len(window.unstarted)

    def start(self, count):
        busy_ns = sum(COSTS_NS[call] for call in list(self.window.unstarted)[:count])
        self.now_ns += busy_ns + self.round_trip_ns
        self.window.started(count, busy_ns, is_awaited=True, now_ns=self.now_ns)


def test_quick_turns_do_not_open_the_window_for_dozens_of_blocking_turns():
    backlog = Backlog(round_trip_ns=100_000)
    for _ in range(20):
        backlog.fill(BLOCKING)
        backlog.start(1)
    backlog.start(len(backlog.window.unstarted))
    for _ in range(3):
        backlog.start(backlog.fill(QUICK))
    assert backlog.window.size > 50
    assert backlog.fill(BLOCKING) <= AHEAD_NS // COSTS_NS[BLOCKING] + 1


def test_distant_host_of_quick_turns_gets_a_full_window():
    backlog = Backlog(round_trip_ns=80_000_000)
    for _ in range(30):
        backlog.start(backlog.fill(QUICK))
    assert backlog.fill(QUICK) >= 0.9 * AHEAD_NS / COSTS_NS[QUICK]
