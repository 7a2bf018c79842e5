"""Settings of a node.

`settings` defines and validates them, and `sources` merges them from file, variables and flags.
"""
