"""The endpoint for Yjs editors: serves documents over WebSocket, in the y-websocket and Hocuspocus protocols.

A *provider* is the Yjs client library that connects an editor to a server. A change takes this path:

    provider -> connection -> session -> open_document -> engine -> disk
    disk -> other providers (the change), and the writer (the save notice)

Other editors see a change only after it is on a disk. Presence, such as cursors, is never stored. Start with
`open_document`; `messages` describes the protocols.
"""
