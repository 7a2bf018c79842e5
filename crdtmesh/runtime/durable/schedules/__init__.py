"""Cron schedules and interval timers. A schedule decides when an occurrence is due, and `delivery` runs it."""
