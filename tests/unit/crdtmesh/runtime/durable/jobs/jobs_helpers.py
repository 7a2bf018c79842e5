"""What `test_jobs` shares with other tests."""

from typing import Any

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.messages import CallExtra
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    STOCK,
    TYPE_URL,
    Host,
    Node,
    definition,
)


def node_with_host(**changes: Any) -> tuple[Node, Host]:
    """Returns a node with jobs enabled, and one host."""
    node = Node()
    node.enlist("a")
    return node, node.connect(definition(ECHO, **changes), definition(STOCK, "PNCounter"))


def submit(node: Node, job: str = "j1", actor: Any = ECHO, action: str = "echo", **terms: str) -> int:
    """Submits a job, and returns the id of the submitting call."""
    metadata = {JOB_METADATA: job, **{f"crdtmesh.job-{name}": text for name, text in terms.items()}}
    call = node.call(actor, action, b"film", extra=CallExtra(metadata, None, scheduled_ms=node.wall_ms))
    node.advance(1)
    return call


def job(node: Node, name: str = "j1") -> Job:
    """What a node knows of a job."""
    found = node.runtime.jobs.find(name)
    assert found is not None
    return found


def finish(host: Host, number: int, payload: bytes = b"done") -> None:
    """Answers a turn."""
    host.answer([(number, TYPE_URL, payload, ())], [])
