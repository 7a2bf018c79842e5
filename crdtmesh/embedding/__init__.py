"""An embedded node: a child process that is started on first use, shared by all workers, and stopped after the last.

There is at most one node per data directory. Read `mesh` first, which has the user's handle. `attachment` finds or
starts the node, and `node_process` is the child process that runs it for its `users`. The actors run in the program
(`local_host`), or in a child process of the node (`program_host`).
"""
