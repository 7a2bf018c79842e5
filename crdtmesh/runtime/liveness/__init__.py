"""Failure detection: says whether another node has failed, and what this node may do about it.

Other packages ask only `liveness.Liveness`. It combines gossip's member list with three polls of the linked peers
(`failure_detector`, `partial_links` and `witnesses`). A healthy mesh sends no polls.

    Verdict   Evidence                                       Delay     What it permits
    --------  ---------------------------------------------  --------  -------------------------------------------
    lost      A majority of the voters is refused by the     0 to 2 s  Its actors move, which ballots make safe.
              node's port, or hears nothing from it.                   Calls that wait for them fail.
    expired   That majority has heard nothing during a       2.25 s    The tasks of its single-writer actors start
              whole lease.                                             elsewhere.
    crashed   It has expired, and its port refuses this      2.25 s    Its queues and most of its jobs are taken
              node.                                                    over.
    minority  It is alive, but the voters with a link to it  10 s      Its actors move, and its queues and jobs
              are no majority.                                         are taken over.
    gone      Gossip has declared it dead and it has no      gossip's  Its queues are taken over once a majority
              link to this node, or its disk has failed.               has no link to it, and its jobs 5 s later.

An unreachable machine is lost after about 0.7 s (`links.machine_probe`), which brings no other verdict forward.

A silent node keeps its queues and jobs until it is gone, because it may only be stalled, and a long job is expensive
to repeat. No takeover happens until this node has had a majority for 5 s (`LeaseView.may_take_over`).
"""
