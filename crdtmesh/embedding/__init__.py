"""A node beside a process of yours: found or started at the first use, shared by all workers, ended after the last.

`mesh` has the users' handle, `attachment` finds or starts the node, and `node_process` is the child that runs it.
"""
