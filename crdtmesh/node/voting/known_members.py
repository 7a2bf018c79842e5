"""The members of a mesh that a new node has met. They outlast a restart until the mesh's voter list is on disk.

A node that has met a member must not bootstrap a mesh of its own. Without this record:

    n3 links to n0, accepts a delayed call, and crashes before the voter list arrives. It restarts in a partition,
    bootstraps, and runs the call on an empty state, although n0 has acknowledged writes to that actor.
"""

from collections.abc import Collection

from crdtmesh.persistence.node_files import MEMBERS_MET, FileStore, encode_node_names, node_names_in


class KnownMembers:
    """The peers that belonged to a mesh at their latest handshake.

    Args:
        store: stores the names no later than anything that the node acknowledges afterwards. None stores nothing.
        has_voter_list: the node's disk has a voter list, which makes the stored names obsolete.

    Attributes:
        names: read-only.
    """

    def __init__(self, store: FileStore | None, *, has_voter_list: bool) -> None:
        self._store = store
        self.names = frozenset(node_names_in(None if store is None else store.read_file(MEMBERS_MET)))
        if has_voter_list:
            self._replace(frozenset())

    def add(self, peers: Collection[str]) -> None:
        """Records peers as members."""
        self._replace(self.names.union(peers))

    def discard(self, peer: str) -> None:
        """Records that a peer is in no mesh, or is permanently gone."""
        self._replace(self.names - {peer})

    def _replace(self, names: frozenset[str]) -> None:
        if names != self.names and self._store is not None:
            self._store.write_file(MEMBERS_MET, encode_node_names(names) if names else None, wait=False)
        self.names = names
