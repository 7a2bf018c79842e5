"""Directed runs in which nodes join slowly. Each takes a seed and the length of a transfer, and returns violations."""

from typing import Final

from simulations.joins.transfers import TALLIES, open_join
from simulations.world.partitions import around

SHORT_S: Final = 16


def single_node_grows(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """Calls succeed at both nodes, and `status` shows the progress and the single disk."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1")
        story.start("n2")
        story.await_part("n2")
        story.require("% of the updates" in story.warnings("n2"), "status shows no progress")
        story.require("one disk" in story.warnings("n1"), "status hides that a majority is one disk")
        offering = story.cluster.nodes["n1"].engine.runtime.instances.remote_offers.nodes(TALLIES)
        story.require(not offering, "n2 takes actors without the orders")
        story.callers.append("n2")
        return story.finish() + [text for name in ("n1", "n2") if "one disk" in (text := story.warnings(name))]


def two_nodes_join_at_once(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """Under `expected_nodes`, a node registers as soon as it has the events of any peer, even of an empty one."""
    with open_join(seed, transfer_s, expected_nodes=3) as story:
        story.begin("n1", "n2")
        story.start("n3", "n4")
        return story.finish()


def dead_machine_is_replaced(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """The new node starts before the dead one is removed, so the next majority needs it."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1", "n2", "n3")
        story.cluster.crash("n3", wipe=True)
        story.run.advance(10)
        story.start("n4")
        return story.finish()


def new_node_restarts(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """Its store is no longer empty."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1")
        story.start("n2")
        story.await_part("n2")
        story.cluster.crash("n2", wipe=False)
        story.start("n2")
        return story.finish()


def all_nodes_restart(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """The source goes first. One of two new nodes restarts alone and is ready, until its source is back."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1")
        story.start("n2", "n3")
        story.await_part("n2")
        for name in ("n1", "n3", "n2"):
            story.cluster.crash(name, wipe=False)
            story.run.advance(1)
        story.start("n2")
        story.run.advance(1)
        story.require(story.cluster.nodes["n2"].passes_readiness, "n2 waits for absent peers")
        story.start("n1", "n3")
        story.run.advance(1)
        return story.finish()


def all_nodes_are_restored(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """No voter counts toward quorum when the new node starts."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1", "n2")
        story.run.advance(20)  # for a backup
        for name in ("n1", "n2"):
            story.cluster.crash(name, wipe=False)
            story.require(story.cluster.damage(name, "backup_restored"), "there is no backup")
        story.start("n1", "n2", "n3")
        story.run.advance(2)
        return story.finish()


def one_source_dies(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """The new node finishes with the others."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1", "n2", "n3")
        story.start("n4")
        story.await_part("n4")
        story.cluster.crash("n3", wipe=True)
        story.run.advance(0.5)
        return story.finish()


def only_source_dies(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """`members remove` makes the new node the voter, with or without `--force`."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1")
        story.start("n2")
        story.await_part("n2")
        story.callers.clear()
        story.cluster.crash("n1", wipe=True)
        node = story.cluster.nodes["n2"]
        story.wait_for(lambda: not node.is_present("n1"), "n1 stays present")
        node.loop.create_task(node.node.remove_member("n1", is_forced=seed % 2 == 1))
        story.wait_for(lambda: node.all_voters() == {"n2"} and node.passes_readiness, "n2 does not take over")
        return [*story.cluster.breakages, *story.violations]


def only_source_leaves(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """It hands over both its data and its vote."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1")
        story.start("n2")
        story.await_part("n2")
        story.callers.clear()
        story.cluster.nodes["n1"].leave()
        story.wait_for(lambda: "n1" not in story.cluster.nodes, "n1 does not leave")
        return story.finish()


def voter_loses_its_disk(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """It stays listed, and a new node does not take it for a source."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1", "n2", "n3")
        story.cluster.crash("n3", wipe=True)
        story.start("n3", "n4")
        story.await_part("n3")
        story.require("n3" in story.cluster.nodes["n1"].all_voters(), "n3 has left the list")
        return story.finish()


def only_a_non_voter_has_the_data(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """The only voter loses its disk."""
    with open_join(seed, transfer_s, nodes=2, non_voters=1) as story:
        story.begin("n1", "n2")
        story.callers.clear()
        story.run.advance(1)
        story.cluster.crash("n1", wipe=True)
        story.start("n1")
        return story.finish()


def mesh_yields(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """The new node has bootstrapped its own mesh in a partition, and has had all duties."""
    with open_join(seed, transfer_s) as story:
        story.begin("n1", "n2")
        paths = around("n3", story.cluster.names)
        story.cluster.network.cut(paths)
        story.start("n3")
        story.run.advance(3)
        story.cluster.network.heal(paths)
        story.await_part("n3")
        return story.finish()


def preferred_nodes_join(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """Under `voters_max`, two candidates have caught up with each other long before they may be promoted."""
    with open_join(seed, transfer_s, nodes=3, voters_max=3, preferred=2) as story:
        story.begin("n1")
        story.start("n2", "n3")
        return story.finish()


def disk_of_a_peer_hangs(seed: int, transfer_s: int = SHORT_S) -> list[str]:
    """A linked peer never lists its events, so the new node stops waiting for it."""
    with open_join(seed, transfer_s, nodes=3, non_voters=1, hostless=1) as story:
        story.begin("n1", "n3")
        story.cluster.hold_commits("n3")
        story.start("n2")
        story.wait_for(lambda: story.share("n2") == 1, "n2 gets no orders")
        story.require("state from 'n3'" in story.warnings("n2"), "n2 does not wait for n3")
        story.wait_for(lambda: "n2" in story.cluster.nodes["n1"].all_voters(), "n2 never votes")
        story.cluster.crash("n3", wipe=False)
        return story.finish()


STORIES: Final = (
    single_node_grows,
    two_nodes_join_at_once,
    dead_machine_is_replaced,
    new_node_restarts,
    all_nodes_restart,
    all_nodes_are_restored,
    one_source_dies,
    only_source_dies,
    only_source_leaves,
    voter_loses_its_disk,
    only_a_non_voter_has_the_data,
    mesh_yields,
    preferred_nodes_join,
    disk_of_a_peer_hangs,
)
