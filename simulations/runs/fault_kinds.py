"""The kinds of fault that runs count and reports list."""

from typing import Final

FAULTS: Final = {
    "backup_restored": (
        "a node starts on a backup that was taken while it ran, which must hold all that it had acknowledged by then"
    ),
    "bit_flip": "a bit of a disk flips while its node is down",
    "capacity_queued": "a line with a bounded rate is busy, and a packet waits for it",
    "clock_drift": "a wall clock runs fast or slow",
    "clock_freeze": "a wall clock stands still",
    "clock_jump": "a wall clock jumps by up to an hour",
    "corruption": "a bit of a packet flips, and a checksum below finds it",
    "corruption_delivered": "a bit flips that the checksum lets pass: the packet's own must find it",
    "crash": "a process ends without a word; half of the time within a moment of a write",
    "crash_all": "all processes end at once",
    "crash_disk_lost": "a process ends, and its disk is gone with it",
    "crash_rolling": "the processes end one after the other",
    "cut_datagrams": "a partition has stopped a datagram",
    "cut_segments": "a partition has stopped a segment of a link",
    "delay_tail": "a packet takes seconds",
    "directory_copied": "a node starts on a copy of another one's data directory",
    "disk_full": "every write fails for a while",
    "duplication": "a packet comes twice",
    "host_crash": "the process with the actors ends, and the node does not",
    "hostile_garbage": "a peer sends noise",
    "hostile_mutated": "a peer sends messages with changed bits",
    "hostile_replayed": "a peer sends old messages again",
    "hot_key": "all calls are on one entry",
    "huge_state": "values are large",
    "large_mesh": "the run has 16 to 64 nodes",
    "link_reset": "a link breaks",
    "loop_stall": "a callback computes for long",
    "loss": "a packet is lost",
    "machine_vanished": "a machine goes off and closes nothing: peers and clients hear nothing of it until it is back",
    "name_moved": "a node comes back at another address",
    "name_reused": "a name comes back on another machine",
    "node_joined": "a node comes; with `--promises` during the long cuts, too",
    "node_left": "a node goes, with or without a word; with `--promises` operators take it off the voter list",
    "overload": "thirty more clients hardly pause",
    "partition_bridge": "two halves meet in one node only",
    "partition_flapping": "a partition comes and goes",
    "partition_full": "nobody sees anybody",
    "partition_halves": "two groups do not see each other",
    "partition_one_way": "one node is heard by nobody",
    "partition_ring": "each node sees two neighbours",
    "partition_single": "one node and all others do not see each other",
    "partition_swizzle": "nodes are partitioned one after the other, and come back in another order",
    "partition_takeover": (
        "one node after the other is partitioned until the others have taken over, and comes back with calls in flight"
    ),
    "pause": "a process stands still, as by SIGSTOP",
    "reordering": "a packet is held back for up to ten times the longest delay",
    "restart": "a node comes back",
    "retransmission": "a segment of a link was lost, and all behind it waits",
    "slow_node": "every turn of a process's loop takes longer",
    "start_refused": "a node would not start on such a disk, and got an empty one",
    "sync_error": "a sync fails",
    "sync_slow": "a sync takes seconds",
    "torn_write": "a crash leaves half of the last record",
    "unsynced_lost": "a crash takes what was not synced",
}
"""All kinds of fault that are counted, with their descriptions."""

FAULT_KINDS: Final = tuple(FAULTS)
