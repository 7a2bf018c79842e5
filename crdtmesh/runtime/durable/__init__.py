"""Work that outlives its node: delayed calls, timers, cron schedules, jobs, durable messages, projections."""
