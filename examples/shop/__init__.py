"""A shop whose tills keep selling offline. See README.md."""
