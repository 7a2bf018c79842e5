"""Recorded clients of a simulated mesh, and the history of their requests and replies.

Read `history` first, because it is the input of the checkers. `workload` and `state_clients` generate the calls, and
`calls` delivers them to a node.
"""
