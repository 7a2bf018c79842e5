"""Client-side support for entries of replicated state: values, swaps, sessions, histories and recent changes."""
