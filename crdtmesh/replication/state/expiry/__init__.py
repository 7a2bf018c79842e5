"""Hides entries whose ttl has ended. `quorum.expiry_removal` removes them."""
