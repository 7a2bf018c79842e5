"""The JSON document."""
