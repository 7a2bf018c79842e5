"""crdtmesh: CRDT-typed actor state, replicated on every node over gossip.

    async with crdtmesh.embedded("home") as mesh:
        await mesh.invoke("home", "shopping", "add", "milk")

Keep the imports of this module minimal: importing `crdtmesh.crdts` executes it, and the data types must not load gRPC.
"""

from __future__ import annotations

from crdtmesh.version import __version__

# Type checkers know the name; `typing` alone would take most of the time of this import.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from crdtmesh.embedding.mesh import embedded

__all__ = ["__version__", "embedded"]


if not TYPE_CHECKING:  # which would take every misspelt name for one that is there

    def __getattr__(name: str) -> object:
        if name == "embedded":
            from crdtmesh.embedding.mesh import embedded

            return embedded
        raise AttributeError(f"module 'crdtmesh' has no attribute {name!r}")
