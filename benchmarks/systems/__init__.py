"""A common interface to other replicated systems and to ours, each run as three nodes on this machine.

Each module has a `Cluster` that starts and restarts nodes with data on disk, and a `Counters` client that talks to one
node in the usual way. Its docstring states where the system's guarantees differ.
"""
