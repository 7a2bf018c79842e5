"""Which events the action of a follower takes: its annotation names their classes.

    @follows("cart")
    def sold(self, ctx: Context[Sales], event: ItemPut | ItemTaken) -> None: ...

Events of other classes are taken without a call. An annotation that is no class, such as `Any` or `dict`, takes all.
"""

from __future__ import annotations

import dataclasses
import functools
import types
import typing
from collections.abc import Callable, Mapping
from typing import Any

from crdtmesh.common.call_metadata import EVENT_METADATA
from crdtmesh.sdk.actors.binding import BindingError, Signature
from crdtmesh.sdk.actors.checks import Check, Mismatch, check_for, is_record
from crdtmesh.sdk.actors.context import Context
from crdtmesh.sdk.actors.opaque import OpaqueType
from crdtmesh.sdk.errors import DefinitionError

_NAME = f"{EVENT_METADATA}.name"


def taking_events(method: Callable[..., Any], signature: Signature) -> tuple[Signature, Callable[..., Any]]:
    """The method, called for those events alone that it takes, and how it is given them.

    Raises:
        DefinitionError: it has no parameter for them, or more than one.
    """
    if len(signature.parameters) != 1 or signature.reads_requests:
        raise DefinitionError(f"action {signature.action!r}: who follows others takes (self, ctx, event)")
    (parameter,) = signature.parameters
    kinds = _kinds_of(typing.get_type_hints(method, localns={"Context": Context}).get(parameter.name, Any))
    if not kinds:
        return signature, method

    @functools.wraps(method)  # its annotations are read for schemas
    def call(user: Any, ctx: Context[Any], event: Any) -> Any:
        name = ctx.metadata.get(_NAME)
        check = parameter.check if name is None else kinds.get(name)
        if check is None:
            return None
        try:
            return method(user, ctx, check(event))
        except Mismatch as mismatch:
            raise BindingError(f"{signature.action}: event {name or parameter.name!r}: {mismatch}") from None

    whole = dataclasses.replace(parameter, check=lambda value: value, takes_objects=True)
    return Signature(signature.action, (whole,)), call


def _kinds_of(annotation: Any) -> Mapping[str, Check]:
    """By the name of its class, the check of each event; none where any will do."""
    is_union = typing.get_origin(annotation) in (typing.Union, types.UnionType)
    kinds = typing.get_args(annotation) if is_union else (annotation,)
    if all(map(is_record, kinds)):
        return {OpaqueType(kind).name: check_for(kind) for kind in kinds}
    return {}
