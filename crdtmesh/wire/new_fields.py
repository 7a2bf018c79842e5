"""Detects the fields of a protobuf message that its class lacks, because a later release has added them."""

import copy
from typing import Any


def has_unknown_fields(message: Any) -> bool:
    """Whether a protobuf message has unknown fields at any depth."""
    known = copy.deepcopy(message)
    known.DiscardUnknownFields()
    return bool(known.ByteSize() != message.ByteSize())


def ignored_field_warning(message: Any) -> str:
    """Returns the warning for durable work whose argument has unknown fields.

    The work does not wait, because a reader may keep older classes on purpose, or the field may have been removed.
    """
    return (
        f"durable work runs without a field that this release's {message.DESCRIPTOR.full_name} lacks; "
        "deploy the readers of a new field before its writers"
    )
