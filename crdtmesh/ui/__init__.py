"""The web UI: a static browser client (`page/`), and the JSON API that it uses.

The API has no logic of its own. It translates each request to a gRPC method, so the same roles and policies apply.
Start with `api`. `own_node` serves it inside a node, and `server` serves it for a trial cluster or for remote nodes.
"""
