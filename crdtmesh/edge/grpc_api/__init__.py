"""The gRPC endpoint.

`server` binds the ports, and `call_guard` authorizes every call before it reaches a servicer (`actors`, `state`,
`cluster`, `tickets`). Most traffic goes over three batched streams: `call_stream` for clients, `host_stream` for hosts,
and `multiplex` for unary calls. Start with `actors`.
"""
