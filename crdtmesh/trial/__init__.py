"""The trial cluster: real nodes on this machine, and a web UI for partitioning, killing, pausing and healing them.

Read `supervisor` first. `cluster` injects the faults, `load` calls the actors in `application`, and `ledger` checks
that no acknowledged update is lost. `demo` is a scripted run without the web UI.
"""
