"""How callers name an action and encode its arguments and options. Clients and handlers share this code."""
