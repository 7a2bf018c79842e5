"""Peer links: one multiplexed connection for each pair of nodes, with bounded queues and credit-based flow control.

Delivery is at most once and in order within a channel, and a new link does not resend the messages of an earlier link.
With TLS, the certificate proves the peer's name, so a node cannot forge another node's acknowledgements. Control
messages are sent before invocations, replication and repair, and no channel starves.

    dialler                     acceptor
    hello              -->      checks the hello; the manager admits the peer
                       <--      hello
    messages, credit   <->      messages, credit; ping and pong when idle
    goodbye            -->      (either side)

Read `session` first: it is the core, without I/O, and `manager` connects it to sockets. `frames` defines the wire
format, and `peering` decides which node dials. `machine_probe` detects a dead machine sooner than pings can.
"""
