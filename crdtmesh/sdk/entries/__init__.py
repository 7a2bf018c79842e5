"""Client-side support for entries of replicated state: values, swaps, sessions, histories, changes and SQL tables."""
