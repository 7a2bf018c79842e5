"""Starts, retries and finishes durable calls and messages at the owner of their queue. Read `dispatcher` first."""
