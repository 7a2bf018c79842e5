"""The simulated environment of one run: machines, processes, networks, disks, clocks and their faults.

This is deterministic simulation testing in the style of FoundationDB. Production code runs unchanged on one virtual
event loop per process. All loops share one scheduler and all randomness comes from the seed, so a run is repeatable.

The scheduler, loop, network and disk are in `crdtmesh.testing.cluster.world`, which users' tests run on too. Read that
first, then `node` (one process), `cluster` (all nodes) and `faults`.
"""
