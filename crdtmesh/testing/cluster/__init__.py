"""Deterministic simulation testing of a user's application: production nodes, hosts and clients in virtual time.

Nothing of the product is patched. A node gets its disk, network and clocks through its `Platform`, and the SDK asks
`in_process` whether it runs in a simulated process. Only the standard library is replaced while a test runs.

| Modules | Job |
|---|---|
| `decorator`, `runs`, `reports` | Run the seeds of a test; repeat, shrink and report a failure, or warn. |
| `backup`, `rehearsal` | Start a rehearsal on real data. |
| `cluster`, `faults`, `outside` | What a test calls. |
| `deployment`, `platform`, `rpc` | Start `Node` and `Host` on simulated machines, and connect them. |
| `story`, `narration`, `findings` | Record what the application did. |
| `simulation`, `skipping` | One run: its machines and processes, and the loop that moves or skips time. |
| `tasks`, `threads`, `stdlib`, `watchdog` | Keep the application's code inside the simulation. |
| `world` | The scheduler, event loop, network and disk, which the project's own simulator shares. |
"""
