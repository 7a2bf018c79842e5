"""The warnings that `status` shows. `catalog` has their texts, and `active` tracks those that events report."""
