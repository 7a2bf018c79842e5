"""A restaurant whose waiters, kitchen and office use phones."""
