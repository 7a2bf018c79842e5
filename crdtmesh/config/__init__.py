"""Settings of a node, and their sources."""
