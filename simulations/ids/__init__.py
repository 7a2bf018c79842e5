"""Stories of busy keys, whose operation ids move to the journal."""
