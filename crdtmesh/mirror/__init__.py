"""Replicated state as SQLite tables: a materialized view that a client keeps up to date by watching a system.

The tables are filled outside the node's process, and only through the client API. Read `mirror` first.
`sdk.sql.sql_tables` maps entries to rows, and `journals` adds the tables of events and calls.
"""
