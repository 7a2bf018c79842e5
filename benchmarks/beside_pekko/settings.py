"""The compared systems, each with its settings."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.beside_pekko import pekko
from benchmarks.beside_pekko.mesh import MeshNode
from benchmarks.beside_pekko.node import Node
from benchmarks.figures import results
from benchmarks.processes import Children, Machine

OURS: Final = "crdtmesh"
EARLIER: Final = "earlier"
PEKKO_TUNED: Final = "pekko-tuned"
PEKKO_DEFAULT: Final = "pekko-default"


class Setting(NamedTuple):
    """A system with one set of options.

    Attributes:
        checkout: the sources of crdtmesh; None for Pekko.
    """

    name: str
    checkout: Path | None = None

    @property
    def is_pekko(self) -> bool:
        """Whether the nodes are JVMs, which must be warmed."""
        return self.checkout is None

    @property
    def fill_level(self) -> str:
        """The write level that brings many new keys to all nodes soonest. Pekko's gossip would take minutes."""
        return "all" if self.is_pekko else "local"

    @property
    def visible_level(self) -> str:
        """The write level at which visibility is measured. Only `all` bypasses Pekko's batches of 200 ms."""
        return "all" if self.name == PEKKO_TUNED else "local"

    def code(self) -> str:
        """Returns the commit of this checkout, or the version of another checkout or of Pekko."""
        if self.checkout is None:
            return pekko.VERSION
        if self.name == OURS:
            return results.commit()
        project = (self.checkout / "pyproject.toml").read_text()
        return str(re.findall(r'^version = "(.+)"$', project, re.MULTILINE)[0])

    def node(self, children: Children, machine: Machine, *, is_durable: bool) -> Node:
        """Returns a node that is not started yet. Pekko's durability depends only on the key."""
        if self.checkout is None:
            return pekko.PekkoNode(children, machine, is_tuned=self.name == PEKKO_TUNED)
        return MeshNode(children, machine, checkout=self.checkout, is_durable=is_durable)
