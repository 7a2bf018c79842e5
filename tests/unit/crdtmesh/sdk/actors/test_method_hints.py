"""Annotations that name something unknown."""

import functools
from datetime import date
from typing import Annotated

import pytest

from crdtmesh.sdk import DefinitionError, ORSet, System, action
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.method_hints import hints_of
from crdtmesh.sdk.actors.method_signature import signature_of


def defined(source, **names):
    """Runs the source of a module that does not import `Context`, and returns its names."""
    exec(source, names)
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


@pytest.mark.parametrize("decorator", ["action", "property", "staticmethod"])
@pytest.mark.parametrize("annotation", ["date", "list[date]", "date | None", "Annotated[date, print]"])
def test_member_of_the_class_does_not_hide_a_type_with_its_name(annotation, decorator):
    source = (
        f"class Diary:\n    def add(self, day: {annotation}) -> date: ...\n    @{decorator}\n    def date(self): ..."
    )
    names = defined(source, action=action, date=date, Annotated=Annotated)

    expected = {"day": eval(annotation, names), "return": date}
    assert expected == hints_of(names["Diary"].add, include_extras=True)
