"""Workload and checkers for single-activation actors: placement, takeover, delayed calls and timers.

Each actor appends its calls' numbers to its state, so lost and repeated calls are visible. Read `actors` first, then
`checks`.
"""
