"""HashiCorp Serf's protocol on top of SWIM: tags, intents, user events, queries, and key rotation.

Intents, events and queries are ordered by Lamport clocks. Read `layer` first.

Only the tags are imported here, to avoid a cycle: the member table needs them, and the rest of the layer needs the
member table.
"""

from gossip.serf.tags import decode_tags, encode_tags

__all__ = ["decode_tags", "encode_tags"]
