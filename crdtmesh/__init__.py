"""crdtmesh: CRDT-typed actor state, replicated on every node over gossip.

    async with crdtmesh.embedded("home") as mesh:
        await mesh.invoke("home", "shopping", "add", "milk")

Keep the imports of this module minimal: importing `crdtmesh.crdts` executes it, and the data types must not load gRPC.
"""

from crdtmesh.version import __version__
lazy from crdtmesh.embedding.mesh import embedded

__all__ = ["__version__", "embedded"]
