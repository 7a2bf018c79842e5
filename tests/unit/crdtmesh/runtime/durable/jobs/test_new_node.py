"""A node that is still searching for its mesh does not decide a job whose id the mesh may know."""

from types import SimpleNamespace

from crdtmesh.node.voting.bootstrapper import Bootstrapper
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster
from tests.unit.crdtmesh.runtime.mesh import Node


def add_searching_node(cluster, name):
    node = cluster.nodes[name] = Node(name, is_new=True)
    Bootstrapper(SimpleNamespace(replica=node.replica), name, relink=lambda: None)
    cluster.hosts[name], cluster.turns[name] = [], []
    cluster.add_host(name)


def test_job_that_the_mesh_has_finished_does_not_run_again_at_a_new_node():
    cluster = Cluster("a")
    cluster.submit("a", is_new=False)
    cluster.run(0)
    cluster.finish("a", b"first")
    add_searching_node(cluster, "b")
    cluster.submit("b", is_new=False)
    cluster.run(1_000)
    cluster.heal()
    cluster.run(3_000)
    assert [] == cluster.turns["b"]
    assert b"first" == cluster.outcome("b")


def test_job_runs_as_soon_as_the_new_node_has_bootstrapped():
    cluster = Cluster("a")
    add_searching_node(cluster, "b")
    cluster.submit("b", is_new=False)
    cluster["b"].replica.bootstrap.create_mesh(wall_ms=cluster["b"].wall_ms)
    cluster.run(0)
    cluster.finish("b")
    cluster.run(0)
    assert b"done" == cluster.outcome("b")
