"""Tags: the key-value pairs that Serf encodes in a member's metadata."""

from collections.abc import Mapping

import msgpack

from gossip.codec import pack
from gossip.errors import ConfigError
from gossip.identity import META_SIZE_BYTES_MAX

TAGS_MARK = 0xFF
ROLE_TAG = "role"

_TAGS_MAX = 256
"""Maximum number of tags to decode. A tag takes at least two bytes, so 512 bytes of metadata cannot hold more."""


def encode_tags(tags: Mapping[str, str]) -> bytes:
    """Encodes tags as metadata. The keys are sorted, so equal tags have equal bytes.

    Raises:
        ConfigError: they need more than 512 bytes.
    """
    meta = bytes((TAGS_MARK,)) + pack({key: tags[key] for key in sorted(tags)})
    if len(meta) > META_SIZE_BYTES_MAX:
        raise ConfigError(f"tags take {len(meta)} bytes, at most {META_SIZE_BYTES_MAX} fit; shorten or drop some")
    return meta


def decode_tags(meta: bytes) -> dict[str, str]:
    """Decodes tags from metadata, and never fails.

    As in Serf, metadata that does not start with `TAGS_MARK` becomes the tag `role`. Malformed tags are read as empty.
    """
    if not meta:
        return {}
    if meta[0] == TAGS_MARK:
        try:
            tags = msgpack.unpackb(meta[1:], raw=True, strict_map_key=True, max_map_len=_TAGS_MAX)
        except ValueError, TypeError, RecursionError, msgpack.UnpackException:
            return {}
        if not isinstance(tags, dict):
            return {}
        return {_text(key): _text(value) for key, value in tags.items() if isinstance(value, bytes)}
    return {ROLE_TAG: _text(meta)}


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "replace")
