"""The service `State`. It reads, updates and watches entries, and serves locks and linearizable registers."""
