"""Virtual time, and the event loops, network and disks that run in it.

All loops of a run share one scheduler, and all randomness comes from a seed, so a run is repeatable. Users' simulated
clusters and the project's own simulator both run on these parts. Read `scheduler` and `loop` first.
"""
