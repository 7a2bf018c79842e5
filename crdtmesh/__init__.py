"""crdtmesh: CRDT-typed actor state, replicated on every node over gossip.

    async with crdtmesh.embedded("home") as mesh:
        await mesh.invoke("home", "shopping", "add", "milk")

Keep the imports of this module minimal: importing `crdtmesh.crdts` executes it, and the data types must not load gRPC.
"""

from __future__ import annotations

from crdtmesh.version import __version__

# Type checkers recognise this name. Importing it from `typing` would dominate this module's import time.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from crdtmesh.embedding.mesh import embedded

__all__ = ["__version__", "embedded"]


if not TYPE_CHECKING:  # hidden from type checkers, which would otherwise accept any misspelt name

    def __getattr__(name: str) -> object:
        if name == "embedded":
            from crdtmesh.embedding.mesh import embedded

            return embedded
        raise AttributeError(f"module 'crdtmesh' has no attribute {name!r}")
