"""The warnings that `status` shows. `table` has their texts, and `active` tracks those that are reported by events."""
