"""Mesh membership: the gossip agent, this node's address, the lag of peers, and the cache of peer addresses."""
