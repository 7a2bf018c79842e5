# ruff: noqa: E501 - Markdown has one line for each paragraph
"""The page with the rare cases of voters, which the page on majorities leaves out."""

_TEXT = """
The details of [majorities](../concepts/majorities.md) that most clusters do not need.

## When two clusters meet

If a single-node cluster later meets an existing cluster, it joins that cluster. Values that it decided alone survive only for keys that the cluster does not have. If two single nodes meet, the node that invited the other, or else the node that has run longer, keeps its values. If a partition separates the two clusters, a new node links only to the one that it met first. It does not vote in the cluster that must join the other, so a second voter first waits up to 10 seconds for links to all live members.

Only its voter can dissolve a single-node cluster. While that voter is down, its non-voters do not link to an older single-node cluster, and `status` names the voter. If it is gone permanently, choose whose values win: run `crdtmesh members remove NAME --force` on a non-voter, so that the other cluster joins it, or start the non-voters with empty data directories, which discards all data of their cluster.

Several new nodes that find each other but not the existing cluster form a second cluster, which does not dissolve. When the two clusters meet, the later write of each key wins. The same holds if a non-voter of a single-node cluster loses its voter and then meets a cluster with several voters, because it must assume that its own has grown. To prevent this, set `expected_nodes` to the number of voters: with 3, a majority is at least two nodes. `crdtmesh status` names the voters that new nodes are waiting for. Remove those that will never return.

## Lost disks

If more than half of the disks are lost, acknowledged writes may be gone. Quorum operations then wait, and `crdtmesh status` warns on the affected nodes. Empty nodes that reach no node with data form a [second cluster](#when-two-clusters-meet), whose writes may later replace acknowledged writes. If a data directory reappears, start its node with it. Otherwise run `crdtmesh members remove --force` for the nodes that lost their disks.

Prefer an empty data directory to an [older copy](../operations/storage.md#snapshots-and-images) of it. A voter on a copy cannot know which writes and promises it has forgotten.

## Snapshots and wrong clocks

The [guarantees](../concepts/guarantees.md#not-guaranteed) do not cover these cases.

| Cause | What can happen | What to do |
|---|---|---|
| A node that starts on a disk snapshot | The copy and the original sell the same stock of a `BoundedCounter`, if the original still runs but is unreachable. | Stop the original first, or `restore` under another name. |
| | In a partition, peers copy a state that the other side must refuse, and the cluster stays split. | [Empty the side that `status` names](../operations/storage.md#snapshots-and-images), and repeat its updates. |
| Wrong clocks | Work runs early or late if at least half of the voters have a wrong time. One wrong clock is enough at a node that is starting, is offline, or has neither a host nor tasks. | Synchronize the clocks. |
| | A retry is applied twice at a node that started while at least half of the voters' clocks were over ten minutes ahead. | Synchronize the clocks. |
"""


def voters() -> str:
    """Returns the page's text."""
    return _TEXT
