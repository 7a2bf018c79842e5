"""Annotations that name something unknown, in the way that is usual on the running version of Python."""

import functools
import sys

import pytest

from crdtmesh.sdk import DefinitionError, ORSet, System, action
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.method_hints import hints_of
from crdtmesh.sdk.actors.method_signature import signature_of

# From 3.14, annotations are deferred without the import.
HEADER = "" if sys.version_info >= (3, 14) else "from __future__ import annotations\n"


def defined(source, **names):
    """Runs the source of a module that does not import `Context`, and returns its names."""
    exec(HEADER + source, names)
    return names


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_context_may_be_imported_for_type_checking_only(is_wrapped):
    method = defined("def add(self, ctx: Context[ORSet], items: list[int] | None) -> None: ...", ORSet=ORSet)["add"]
    if is_wrapped:
        method = functools.wraps(method)(lambda *_: None)

    assert ["self", "ctx", "items"] == list(signature_of(method).parameters)
    assert {"ctx": Context[ORSet], "items": list[int] | None, "return": type(None)} == hints_of(method)


@pytest.mark.parametrize("annotation", ["Item", "list[Item]", "Item | None"])
def test_other_unknown_name_is_a_definition_error(annotation):
    source = f"class Cart:\n    @action\n    def add(self, ctx: Context, item: {annotation}): ..."

    with pytest.raises(DefinitionError, match=r"action 'add': an annotation names something unknown: .*'Item'"):
        System("shop").actor("cart")(defined(source, action=action)["Cart"])
