"""Shard transfer (full state transfer) for peers too far behind for anti-entropy, and the audit of shards.

Anti-entropy needs the index from dots to entries, so it cannot repair a peer whose missing events were trimmed from it.
Such a peer gets the shard's state instead. Bucket hashes, which act as a one-level Merkle tree, limit the transfer to
what differs:

    sender                                          receiver
    OFFER  contexts and bucket hashes         ──►
                                              ◄──   WANT  the buckets that differ
    STAGE  a chunk of entries (repeated)      ──►
                                              ◄──   ACK   of each chunk

The receiver applies all chunks and the sender's contexts atomically, after the last chunk, so an interrupted transfer
changes nothing. Neither side trims the shard's index during a transfer. `audit` uses the same hashes to detect
corruption. Read `sender` first, then `receiver`.
"""
