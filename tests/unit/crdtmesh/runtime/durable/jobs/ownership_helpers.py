"""What `test_ownership` shares with other tests."""

from tests.unit.crdtmesh.runtime.durable.jobs.cluster import Cluster

GRACE_MS = 13_000


def running_at_a(names="abc", **options):
    cluster = Cluster(names, **options)
    cluster.submit("a")
    cluster.deliver()
    assert [1] + [0] * (len(names) - 1) == cluster.started()
    return cluster


def accepted_without_a_majority_at_a():
    """Returns five voters, of which `a` is isolated and has a job that the other four know."""
    cluster = Cluster("abcde")
    for name in "ab":
        cluster.isolate(name)
    cluster.link("a", "b")
    cluster.run(3_000)
    cluster.submit("a")
    cluster.run(0)
    cluster.isolate("a")
    for name in "cde":
        cluster.link("b", name)
    return cluster
