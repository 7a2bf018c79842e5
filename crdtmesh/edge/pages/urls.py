"""The URLs at which the nodes serve the page. They are entries, because gossip forgets a machine that is off."""

from collections.abc import Iterable

from crdtmesh.common.networks import is_loopback_url
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update


def publish_url(engine: Engine, node: str, url: str) -> None:
    """Stores a node's URL if it has changed. An empty URL says that the node serves no page.

    Raises:
        ReplicationError: the store is read-only.
    """
    if _stored_url(engine, node) != url:
        engine.replica.apply(Update(_key(node), [Operation("set", (url,))]), wall_ms=wall_clock_ms())
        engine.wake()


def known_urls(engine: Engine, own: str, others: Iterable[str]) -> list[str]:
    """Returns this node's URL `own`, if it has one, and those of the other nodes that its browsers can reach."""
    urls = [url for url in (own, *(_stored_url(engine, node) for node in others)) if url]
    if urls and not is_loopback_url(urls[0]):
        urls = [url for url in urls if not is_loopback_url(url)]
    return [*dict.fromkeys(urls)]


def _stored_url(engine: Engine, node: str) -> str:
    entry = engine.replica.peek(_key(node))
    return "" if entry is None else str(entry.value() or "")


def _key(node: str) -> EntryKey:
    return mesh_kinds.PAGE_URL.key(node)
