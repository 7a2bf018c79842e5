"""The endpoints of a node: gRPC and HTTP, on TCP and on Unix sockets.

This package is the adapter layer between clients and the engine (ports and adapters). It parses a request, checks the
caller's rights, passes plain values to the runtime, and converts the reply. Rights are checked once, at the node where
a request comes in.

Start with `access` (callers and roles) and `unary_calls` (how a request reaches the runtime). The subpackages are:

- `grpc_api`, `http_api`: the two servers.
- `contracts`: users' own `.proto` services, served by actors. `views` adds their SQL views.
- `documents`: WebSockets for Yjs editors.
- `user_functions`: actor hosts that the node calls over HTTP, as in Spawn.
- `adapters`: conversion between Spawn's protobuf messages and the runtime's values.
"""
