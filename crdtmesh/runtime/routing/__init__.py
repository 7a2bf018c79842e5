"""Routes calls to hosts and peers, and manages the life cycle of activations.

Callers need not know where an actor runs (location transparency, as in Orleans). A remote call goes as follows:

1. The caller's node admits the call and computes its target (`router`, `validation`, `targets`).
2. That node sends the call to the peer in a batch (`peers`, `peer_codec`).
3. The peer activates the actor if necessary (`lifecycle`), runs the turn, and sends the reply back.

Invariants:

- Only the caller's node chooses a call's path, which leads through a voter if a link is missing (`relays`). A peer that
  cannot run the call declines it, and the caller's node places it again.
- A handler's call is placed again only if it has certainly not run. If it is lost with a link or a host, its outcome is
  `unknown`.
- Each queue has a size limit or a deadline.

`cancellation` ends calls that time out or are cancelled. The nodes' own requests share the links, but are never routed
(`peer_requests`). Read `router` first.
"""
