"""Maps, whose values are of the other types."""
