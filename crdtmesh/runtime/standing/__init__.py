"""Says whether this node's copy of the data is good enough for a decision. No other part answers that question.

A *source* is a peer that may have writes which this node missed while it was off, asleep or without a majority. The
*directory* is the system `_mesh`: the instances, subscriptions, timers, pauses, jobs and clients' durable calls.

| Module | Job |
|---|---|
| `rules` | The standings, and the table of what each permits |
| `judge` | The pure core: facts and the time in, a standing out |
| `sources` | Which peers are sources, and whether further links are due |
| `view` | Gathers the facts, and answers the other parts |

Two aims shape the rules. A healthy restart must go unnoticed, and a slow or flapping link must never be much worse
than no link. So local reads, stock, calls of known CRDT actors, and CRDT updates other than those of rows never ask,
and every wait has a bound.
"""
