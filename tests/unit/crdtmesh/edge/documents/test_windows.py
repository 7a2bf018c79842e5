"""Two windows of one browser edit a document, and receive each other's presence through the node and directly."""

from __future__ import annotations

from collections import deque
from random import Random

import pytest

from crdtmesh.edge.documents.awareness import GONE, ClientState
from crdtmesh.edge.documents.documents import SWEEP_INTERVAL_S
from crdtmesh.edge.documents.presence import Presence

MESSAGES_MAX = 2_000
"""More of them without an end are a loop."""


class Window:
    """A page with the provider of y-websocket, and the awareness of y-protocols."""

    def __init__(self, client: int) -> None:
        self.client = client
        self.states: dict[int, str] = {}
        self.clocks: dict[int, int] = {}
        self.to_node: deque[list[ClientState]] = deque()
        self.to_window: deque[list[ClientState]] = deque()
        self.from_node: deque[list[ClientState]] = deque()
        self.from_window: deque[list[ClientState]] = deque()
        self.has_gone = False

    def show(self, text: str) -> None:
        """Changes this window's presence state."""
        self.clocks[self.client] = self.clocks.get(self.client, -1) + 1
        self.states[self.client] = text
        self._say([self.client])

    def take(self, states: list[ClientState]) -> None:
        """Models `applyAwarenessUpdate` of y-protocols."""
        changed = []
        for client, clock, text in states:
            known = self.clocks.get(client, 0)
            if known < clock or (known == clock and text == GONE and client in self.states):
                if text != GONE:
                    self.states[client] = text
                elif client == self.client:
                    self.has_gone = True
                else:
                    self.states.pop(client, None)
                self.clocks[client] = clock + (text == GONE and client == self.client)
                changed.append(client)
        if changed:
            self._say(changed)

    def _say(self, clients: list[int]) -> None:
        said = [ClientState(each, self.clocks[each], self.states.get(each, GONE)) for each in clients]
        self.to_node.append(said)
        self.to_window.append(said)


class Browser:
    """Two windows, and their node."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self.windows = [Window(7), Window(8)]
        self._presence = Presence(lambda _: True)
        self._now_ns = 0
        left, right = self.windows
        left.from_window, right.from_window = right.to_window, left.to_window
        for window in self.windows:
            window.show("nothing yet")  # each window first announces itself

    def step(self) -> bool:
        """Delivers one message, and returns False if none was in flight."""
        ways = [(window, way) for window in self.windows for way in (window.from_node, window.from_window) if way]
        to_node = [window for window in self.windows if window.to_node]
        if not (ways or to_node):
            return False
        if to_node and (not ways or self._random.random() < 0.5):
            window = self._random.choice(to_node)
            if self._presence.take(window.client, window.to_node.popleft(), now_ns=self._now_ns):
                self._presence.renew()
            self._tell()
        else:
            window, way = self._random.choice(ways)
            window.take(way.popleft())
        return True

    def rest(self) -> None:
        """Delivers all messages in flight."""
        for _ in range(MESSAGES_MAX):
            if not self.step():
                return
        raise AssertionError("they tell each other the same forever")

    def sweep(self, *, has_come: bool) -> None:
        """Runs the presence sweep a few seconds later, optionally after another editor has joined."""
        if has_come:
            self._presence.renew()
        self._now_ns += int(SWEEP_INTERVAL_S * 1e9)
        self._presence.sweep(now_ns=self._now_ns)
        self._tell()

    def _tell(self) -> None:
        for owner, state in self._presence.take_own():
            next(window for window in self.windows if window.client == owner).from_node.append([state])
        told = self._presence.take_untold()
        for window in self.windows:
            others = [state for state in told if self._presence.owner(state.client) != window.client]
            if others:
                window.from_node.append(others)


@pytest.mark.slow
def test_windows_settle_on_the_latest_state_of_their_users() -> None:
    for seed in range(200):
        random = Random(seed)
        browser = Browser(random)
        for turn in range(30):
            window = random.choice(browser.windows)
            window.show(f"{window.client} at {turn}")
            shown = {each.client: each.states.get(each.client) for each in browser.windows}
            for _ in range(random.randrange(6)):
                browser.step()
            if random.random() < 0.3:
                browser.rest()
                browser.sweep(has_come=random.random() < 0.5)
            assert shown == {each.client: each.states.get(each.client) for each in browser.windows}, seed
        browser.rest()
        for _ in range(20):
            browser.sweep(has_come=False)
            browser.rest()
        assert browser.windows[0].states == browser.windows[1].states, seed
        assert not any(each.has_gone for each in browser.windows), "an editor was told that its own user has left"
