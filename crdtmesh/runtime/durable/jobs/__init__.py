"""Jobs: kept calls whose answer is kept, too."""
