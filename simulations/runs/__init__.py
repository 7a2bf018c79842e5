"""Runs of seeds: drawing a plan, executing and checking it, and running and reporting ranges of seeds.

A run is a pure function of its seed and options. Read `plan` and `run` first. `ranges`, `workers` and `report` handle
many seeds.
"""
