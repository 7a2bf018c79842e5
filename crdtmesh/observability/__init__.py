"""Logs, Prometheus metrics and OpenTelemetry traces of a node, and monitors of its memory and its event loop.

Logging does not block the event loop, and the number of metric series is bounded. Read `logs` and `metrics` first.
`meanings` explains every warning that is logged.
"""
