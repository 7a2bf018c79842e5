"""What the tests of tables share."""

from dataclasses import dataclass

from crdtmesh.sdk import Context, System, action

idle = System("farm")


@idle.actor("plots", unnamed=True)
class Idle:
    @action
    def nothing(self, ctx: Context) -> None:
        pass


@dataclass
class Tree:
    id: str
    variety: str
    height: int = 0
    note: str | None = ""


TREE = Tree("t7", "Topaz", 30)


def at(cluster, node, of=Tree, **options):
    return cluster.client(node).table("farm", "trees", of=of, key="id", **options)
