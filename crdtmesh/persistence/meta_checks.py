"""Checks a store's metadata before it is opened: its format, its node and its cluster."""

from crdtmesh.persistence.base import FORMAT_FIRST, FORMAT_VERSION, StoreMeta
from crdtmesh.persistence.errors import StoreForeign, StoreTooNew, StoreTooOld, shown


def check_meta(meta: StoreMeta | None, *, node: str, cluster: str, where: str) -> None:
    """Refuses a store of an unsupported format, of another node or of another cluster.

    Raises:
        StoreTooNew, StoreTooOld, StoreForeign: nothing was changed.
    """
    if meta is None:
        return
    check_format(meta, where=where)
    if meta.node != node:
        raise StoreForeign(
            f"{where} belongs to node {shown(meta.node)}, not to {shown(node)}; use --name or --data-dir"
        )
    if meta.cluster != cluster:
        raise StoreForeign(
            f"{where} belongs to cluster {shown(meta.cluster)}, not to {shown(cluster)}; use --cluster or --data-dir"
        )


def check_format(meta: StoreMeta, *, where: str) -> None:
    """Refuses a store of an unsupported format.

    Raises:
        StoreTooNew, StoreTooOld: nothing was changed.
    """
    if meta.format_version > FORMAT_VERSION:
        raise StoreTooNew(
            f"{where} has format {meta.format_version}, this version reads up to {FORMAT_VERSION}; "
            "run the newer version, or restore a backup into an empty directory"
        )
    if meta.format_version < FORMAT_FIRST:
        raise StoreTooOld(
            f"{where} has format {meta.format_version}, which no release wrote; this version reads format "
            f"{FORMAT_FIRST} and later ones; name an empty directory with --data-dir"
        )
