"""The HTTP endpoint: Spawn's protocol, users' contracts, health checks, metrics and the web UI.

`server` accepts connections. `connection` parses ordinary requests itself, and leaves all others to aiohttp. Both pass
them to `api`, which finds the route and authorizes the request. Start with `api`.
"""
