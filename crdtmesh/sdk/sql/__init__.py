"""SQL over replicated state, for the mirror and for live copies: tables, and the preparation of queries.

SQLite runs the queries.
"""
