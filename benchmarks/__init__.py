"""Benchmarks that compare the production code with a minimal baseline in the same run: `python -m benchmarks list`."""
