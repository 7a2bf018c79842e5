"""Reads the `read=` and `write=` arguments of the SDK."""

from crdtmesh.common.levels import LevelInvalid
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from crdtmesh.wire.levels import level_to_proto


def level_of(text: str | None) -> tuple[values_pb2.Level, values_pb2.LevelOptions]:
    """Converts a consistency level to the fields of a request.

    Raises:
        ValueError: the text is not a consistency level.
    """
    try:
        return level_to_proto(text)
    except LevelInvalid as error:
        raise ValueError(str(error)) from None
