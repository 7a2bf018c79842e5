"""The kinds of fault that runs count and reports list."""

from typing import Final

FAULTS: Final = {
    "backup_restored": (
        "a node starts on a backup that was taken while it ran, which must hold all that it had acknowledged by then"
    ),
    "bit_flip": "a bit of a disk flips while its node is down",
    "capacity_queued": "a link with a bounded rate is busy, and a packet waits for it",
    "clock_drift": "a wall clock runs fast or slow",
    "clock_freeze": "a wall clock stands still",
    "clock_jump": "a wall clock jumps by up to an hour",
    "corruption": "a bit of a packet flips, and a lower layer's checksum detects it",
    "corruption_delivered": "a bit flip passes the lower layer's checksum, so the packet's checksum must detect it",
    "crash": "a process crashes, half of the time right after a write, and its port refuses connections",
    "crash_all": "all processes crash at once",
    "crash_disk_lost": "a process crashes and loses its disk",
    "crash_rolling": "the processes end one after the other",
    "cut_datagrams": "a partition drops a datagram",
    "cut_segments": "a partition drops a segment of a link",
    "delay_tail": "a packet takes seconds",
    "directory_copied": "a node starts on a copy of another node's data directory",
    "disk_full": "every write fails for a while",
    "duplication": "a packet is duplicated",
    "firewall": "a firewall resets and refuses the connections of a live process",
    "host_crash": "the process with the actors ends, and the node does not",
    "hostile_garbage": "a peer sends noise",
    "hostile_mutated": "a peer sends messages with changed bits",
    "hostile_replayed": "a peer sends old messages again",
    "hot_key": "all calls are on one entry",
    "huge_state": "values are large",
    "large_mesh": "the run has 16 to 64 nodes",
    "link_reset": "a link breaks",
    "loop_stall": "a callback blocks the loop",
    "loss": "a packet is lost",
    "machine_vanished": "a machine loses power: its connections stay open and silent until it is back",
    "name_moved": "a node comes back at another address",
    "name_reused": "a name comes back on another machine",
    "night": "all nodes of a mesh with stock are stopped, in order or at the wall, and some start late",
    "node_joined": "a node joins; with `--promises` also during long partitions",
    "node_left": "a node leaves, gracefully or not; with `--promises` operators remove it from the voter list",
    "orderly_stop": "a node declines calls and requests for some seconds and then ends, while two others have no link",
    "overload": "thirty more clients call almost without pause",
    "partition_bridge": "two halves are connected only through one node",
    "partition_flapping": "a partition comes and goes",
    "partition_full": "nobody sees anybody",
    "partition_halves": "two groups do not see each other",
    "partition_one_way": "no packet of one node arrives",
    "partition_ring": "each node sees two neighbours",
    "partition_single": "one node and all others do not see each other",
    "partition_swizzle": "nodes are partitioned one after the other, and come back in another order",
    "partition_takeover": (
        "one node after the other is partitioned until the others have taken over, and comes back with calls in flight"
    ),
    "pause": "a process is paused, as by SIGSTOP",
    "reordering": "a packet is held back for up to ten times the longest delay",
    "restart": "a node comes back",
    "retransmission": "a segment of a link was lost, and later segments wait for it",
    "slow_node": "every iteration of a process's event loop takes longer",
    "start_refused": "a node would not start on such a disk, and got an empty one",
    "sync_error": "a sync fails",
    "sync_slow": "a sync takes seconds",
    "torn_write": "a crash leaves half of the last record",
    "unsynced_lost": "a crash loses unsynced writes",
}
"""All kinds of fault that are counted, with their descriptions."""

FAULT_KINDS: Final = tuple(FAULTS)
