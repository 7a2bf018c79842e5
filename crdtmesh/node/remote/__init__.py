"""Calls to the actor systems of other meshes, for which this node is an ordinary client."""
