"""Encodes what a handler returns or yields."""

from typing import Any

from crdtmesh.wire import payloads


def encode_result(result: Any) -> tuple[str, bytes]:
    """Like `payloads.encode`, but a set travels as a list, so that `ctx.state & tags` can be returned like `ctx.state`.

    States and events still refuse a set, because it would be read back as a list.
    """
    try:
        return payloads.encode(result)
    except payloads.PayloadError as error:
        try:
            listed = with_lists(result)
        except RecursionError:  # the result contains itself
            raise error from None
    return payloads.encode(listed)


def with_lists(value: Any) -> Any:
    """Returns a copy with lists for sets. They are sorted, because a set's order differs between processes."""
    if isinstance(value, set | frozenset):
        try:
            value = sorted(value)
        except TypeError:  # the elements have different types
            value = sorted(value, key=repr)
    if isinstance(value, dict | frozendict):
        return {key: with_lists(item) for key, item in value.items()}
    return [with_lists(item) for item in value] if isinstance(value, list | tuple) else value
