"""Nodes that join a mesh whose data takes minutes to transfer."""
