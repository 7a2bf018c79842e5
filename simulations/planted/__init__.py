"""Planted bugs: faults patched into production code, one at a time, that the checkers must catch.

This is mutation testing of the checkers. A bug's docstring names, after "Violates", the rule that the bug breaks. A
*focus* function biases a run's plan towards the situation that exposes the bug. Read `mutations` first.
"""
