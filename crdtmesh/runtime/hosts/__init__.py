"""The hosts that are connected to this node: their definitions, their health, and their copies of states.

The hosts of other nodes are known only by their offers, in `placement`.
"""
