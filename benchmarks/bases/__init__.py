"""Baselines for the benchmarks. Each is the minimal code that does the same work without our features.

A baseline uses the same event loop, batching and payloads as the subject, and verifies every reply. It runs in its own
processes, as `python -m benchmarks.bases.NAME ROLE ...`.
"""
