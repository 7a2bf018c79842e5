"""The limit of a wait that only bounds a hang."""

HANG_S = 150
"""Far above what a step needs on a busy machine. At a load of 11 on two cores, a node's start can take over 30 s."""
