"""Types and utilities that every layer may import: levels, keys, durations, cron times, addresses, text files."""
