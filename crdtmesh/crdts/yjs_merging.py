"""State vectors, differences and splits of Yjs updates; `crdtmesh.crdts.yjs` implements them."""

from crdtmesh.crdts.yjs.yjs_merging import difference, split, state_vector

__all__ = ["difference", "split", "state_vector"]
