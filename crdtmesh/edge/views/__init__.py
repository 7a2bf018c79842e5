"""Spawn's SQL views: queries that a `.proto` file declares on the rows of projections.

The rows are replicated state (`runtime.state.history.view_rows`). `service` copies them into an in-memory SQLite
database in a child process (`process`) and sends it the queries, so that no query runs on the node's event loop.
"""
