"""Gives a call that arrives from a peer or a client its `WorkTag`, and puts the tag into a call for a peer."""

from crdtmesh.common.call_metadata import FORCED_METADATA, RECEIPT_METADATA, WAITING_METADATA, WORK_METADATA
from crdtmesh.common.work_tags import NO_WORK, WorkTag, parse_tag
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Caller
from crdtmesh.runtime.turns import site_work


def tagged(kernel: Kernel, caller: Caller, extra: CallExtra) -> CallExtra:
    """Returns the optional fields of a new call, with its tag. Only a peer may send a tag."""
    metadata = extra.metadata
    if WORK_METADATA in metadata:
        metadata = dict(metadata)
        text = metadata.pop(WORK_METADATA)
        extra = extra._replace(metadata=metadata, work=extra.work if caller.peer is None else parse_tag(text))
    if caller.id is None:
        return extra
    if FORCED_METADATA in metadata and RECEIPT_METADATA in metadata:
        return extra._replace(work=WorkTag(is_forced=True))
    owner = _waiting_owner(kernel, metadata[WAITING_METADATA]) if WAITING_METADATA in metadata else b""
    return extra._replace(work=WorkTag(owner)) if owner else extra


def for_peer(kernel: Kernel, extra: CallExtra | None) -> CallExtra | None:
    """Returns a call's optional fields as they are sent. Version 0.5.0 would pass a tag on to hosts and effects."""
    if extra is None or extra.work == NO_WORK or not kernel.gate_0_6.is_open:
        return extra
    return extra._replace(metadata={**extra.metadata, WORK_METADATA: extra.work.encoded()})


def _waiting_owner(kernel: Kernel, waiting: str) -> bytes:
    """Returns the owner of the turn that makes a nested call; empty if it has none, or runs at another node."""
    run, _, number = waiting.rpartition(" ")[2].partition("/")
    if run != kernel.replica.replica_id.hex() or not (number.isascii() and number.isdecimal() and len(number) < 19):
        return b""
    turn = kernel.live.get(int(number))
    if turn is not None and turn.is_site_work:
        site_work.keep_open(kernel, turn)
    return b"" if turn is None else turn.work.owner
