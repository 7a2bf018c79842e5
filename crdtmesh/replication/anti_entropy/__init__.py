"""Anti-entropy: periodic pairwise comparison of replicas, which repairs whatever pushes have missed.

Two replicas compare their applied sets (the dots of the events that each has applied) instead of their data, and then
send deltas with only the parts of entries that the missing events touched (Almeida, Shoker, Baquero 2018). The dot
index, which maps dots to entries, finds these entries, so the cost depends on the size of the difference and not of the
shard.

    A                                          B
    DIGEST   hashes of A's applied sets  ──►
                                         ◄──   VECTORS  B's applied sets of the shards that differ
    REPAIR   entries that B lacks        ──►
                                         ◄──   REPAIR   entries that A lacks, if A asked for them

Any message may be lost, duplicated or reordered. Every chunk of a repair is valid on its own, and the next round sends
whatever is still missing. A peer that lacks events which were already trimmed from the dot index needs `transfer`
instead. Read `repair` first, then `repair_session`. Many small entries are sent whole (`packed_selection`).
"""
