"""Workloads of durable messages, the outbox and cron schedules, with the checks of their guarantees."""
