"""Text and whole documents in the update format of Yjs."""
