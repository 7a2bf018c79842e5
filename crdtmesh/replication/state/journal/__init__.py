"""The id journal: the operation ids that have left a key's short windows, while a retry may still need them."""
