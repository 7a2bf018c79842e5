"""Encodes the updates of a host's copy of a state."""

from crdtmesh.crdts.parts import SETS, DocumentExcerpt, Excerpt
from crdtmesh.runtime.messages import StateUpdate
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2


def state_message(update: StateUpdate) -> actors_pb2.StateUpdate:
    """Returns the message for an update, without the actor's handle."""
    message = actors_pb2.StateUpdate()
    fill_state(message, update)
    return message


def fill_state(message: actors_pb2.StateUpdate, update: StateUpdate) -> None:
    """Like `state_message`, but fills a message in place, because copying a large message is slow."""
    if update.opaque is not None:
        type_url, data, tags = update.opaque
        message.opaque.tags.update(tags)
        if type_url:
            message.opaque.state.type_url, message.opaque.state.value = type_url, data
        else:
            message.opaque.SetInParent()
    elif update.parts is None:
        values.fill_value(message.value, update.type_name, update.read())
    elif isinstance(update.parts, DocumentExcerpt):
        _fill_edits(message.parts, update.parts)
    elif update.type_name in SETS:
        added, removed = update.parts.elements()
        message.set.added.extend(map(values.data_from_plain, added))
        message.set.removed.extend(map(values.data_from_plain, removed))
    else:
        _fill_parts(message.parts, update.parts)


def _fill_edits(message: actors_pb2.ChangedParts, parts: DocumentExcerpt) -> None:
    message.SetInParent()  # the changes may have cancelled out
    for edit in parts.edits():
        added = message.edits.add(path=map(values.data_from_plain, edit.path), removed=edit.removed)
        for key, value in edit.changed.items():
            values.fill_part(added.changed[key], value)
        for splice in edit.splices:
            inserted = added.splices.add(index=splice.start, removed_count=splice.removed_count).inserted
            for value in splice.inserted:
                values.fill_part(inserted.add(), value)


def _fill_parts(message: actors_pb2.ChangedParts, parts: Excerpt) -> None:
    for path, changed, removed in parts.objects():
        entries = message.objects.add(path=path, removed=removed).changed
        for key, value in changed.items():
            values.fill_part(entries[key], value)
