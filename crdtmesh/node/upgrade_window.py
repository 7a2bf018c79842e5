"""Latches the `UpgradeGate`, and keeps latched nodes apart from the nodes of the previous release.

A node latches in four ways:

- It is in a mesh of several members, has caught up, and knows that all of them run this release. An outdated copy is
  not enough, because a member may have been rolled back or added meanwhile. It checks this each second, and at a
  write that has a new format.
- It reads another node's announcement of a latch (`Announcer`).
- It accepts a link whose hello has the latch.
- It is the first to use a feature of this release, or it is a sole node and writes a new format. A sole node latches in
  no other way, so until then it can be rolled back, or join a mesh of the previous release.

A node with an older member refuses a latched peer, unless that peer is a member too. Otherwise:

    n0 is upgraded, and n1 and n2 are not. n3 is new, has latched on its own, and joins.
    n0 latches, and no longer links to n1 and n2.
"""

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

from crdtmesh.engine.engine import Engine
from crdtmesh.links.greeting import Greeter
from crdtmesh.node.actors.announcer import Announcer
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.runtime.standing.rules import Standing
from crdtmesh.runtime.upgrade import MESH_VERSION
from crdtmesh.version import __version__

_LATCHED: Final = f"latched={MESH_VERSION}"

# How often a node in an upgraded mesh checks whether it has caught up.
_POLL_S: Final = 1.0


def link_refusal(mesh_version: int) -> str:
    """Returns what a node that gets no link is told. Its `status` shows the text."""
    remedy = "upgrade your node" if mesh_version < MESH_VERSION else "upgrade this peer"
    return f"this peer runs version {__version__}, and does not link to your version: {remedy}"


class UpgradeWindow:
    """A `Greeter` that adds the latch to a link's hello.

    Args:
        inner: decides whether a link may open, once the versions allow it.
        enrolled: returns the names of all voters and non-voters, including absent ones.
        on_latched: called once after the gate has latched, so that the links to the previous release end.
    """

    def __init__(
        self,
        engine: Engine,
        announcer: Announcer,
        inner: Greeter,
        *,
        enrolled: Callable[[], Collection[str]],
        on_latched: Callable[[], None],
    ) -> None:
        self._engine = engine
        self._gate = engine.runtime.upgrade
        self._announcer = announcer
        self._inner = inner
        self._enrolled = enrolled
        self._on_latched = on_latched
        self._has_reported_latch = self._gate.is_latched
        self._refused: set[str] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._gate.is_due = self._is_due

    def update(self) -> None:
        """Handles a change of the members or of their announcements."""
        if self._has_reported_latch:
            return
        if self._gate.is_latched:
            self._has_reported_latch = True
            self._check_after(0, self._on_latched)  # not at once, because a link or the engine may be calling
        elif self._timer is None and self._announcer.is_mesh_upgraded:
            self._check_after(_POLL_S, self._latch_if_current)

    def close(self) -> None:
        """Cancels the pending check."""
        self._has_reported_latch = True
        self._gate.is_due = None
        if self._timer is not None:
            self._timer.cancel()

    def capabilities(self) -> Sequence[str]:
        """Returns the capabilities of the inner greeter, and the latch."""
        return [*self._inner.capabilities(), *([_LATCHED] if self._gate.is_latched else [])]

    def meets(self, peer: str, capabilities: Sequence[str]) -> str:
        """Returns why the link must wait, or "" to accept it. Accepting a latched peer latches this node."""
        brings_latch = _LATCHED in capabilities and not self._gate.is_latched
        self._refused.discard(peer)
        if brings_latch and peer not in self._enrolled() and (older := self._older_members()):
            self._refused.add(peer)
            return f"this peer does not link to an upgraded mesh before its members are upgraded too: {older:.200}"
        objection = self._inner.meets(peer, capabilities)
        if brings_latch and not objection:
            self._latch()
        return objection

    def awaited_members(self) -> dict[str, str]:
        """Returns the members of an older version for which features wait, each with this version."""
        versions = {} if self._gate.is_open else self._announcer.versions()
        return {name: __version__ for name in self._gate.older if versions.get(name) is not None}

    def warnings(self, live: Collection[str], unlinked: Mapping[str, int]) -> Iterator[str]:
        """Yields a warning for each node of another version.

        Args:
            live: the nodes that are not known to be gone.
            unlinked: the mesh version of each live node that gets no link.
        """
        for name, version in sorted(unlinked.items()):
            condition = Condition.UNSUPPORTED_VERSION if version < MESH_VERSION else Condition.NEWER_VERSION
            yield condition.says(name=name)
        older = Condition.OLDER_AFTER_UPGRADE if self._gate.is_latched else Condition.OLDER_VERSION
        yield from (older.says(name=name, version=__version__) for name in self._gate.older if name not in unlinked)
        if names := self._older_members():
            for name in sorted(self._refused.intersection(live)):
                yield Condition.UPGRADED_PEER.says(name=name, version=__version__, names=names)

    def _older_members(self) -> str:
        """Lists the older members. A live node that was never enrolled must not keep this one out of its mesh."""
        enrolled = () if self._gate.is_open else self._enrolled()
        return ", ".join(repr(name) for name in self._gate.older if name in enrolled)

    def _check_after(self, delay_s: float, check: Callable[[], None]) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(delay_s, check)

    def _latch_if_current(self) -> None:
        self._timer = None
        self._engine.woken()
        if self._is_due():
            self._latch()
        self.update()

    def _is_due(self) -> bool:
        """Only reads, because the gate also asks within a write."""
        return self._announcer.is_mesh_upgraded and self._engine.runtime.standing.report().standing is Standing.CURRENT

    def _latch(self) -> None:
        self._gate.latch()
        self._announcer.announce()
        self.update()
