"""Comparison of a wanted object with what the API server has stored."""

from __future__ import annotations

import pytest

from crdtmesh.controller import managed, names
from crdtmesh.controller.objects import content_hash


def is_current(wanted: dict, stored: dict) -> bool:
    metadata = {"annotations": {names.HASH_ANNOTATION: content_hash({"spec": wanted})}}
    return managed.is_current({"spec": wanted}, {"metadata": metadata, "spec": stored})


@pytest.mark.parametrize(
    ("given", "stored"),
    [(0.5, "500m"), ("0.5", "500m"), (1, "1"), ("1024Mi", "1Gi"), ("1.5Gi", "1536Mi"), (1e-4, "1m"), (1000, "1k")],
)
def test_quantity_equals_the_canonical_form_that_the_server_stores(given: object, stored: str) -> None:
    assert is_current({"resources": {"limits": {"cpu": given}}}, {"resources": {"limits": {"cpu": stored}}})


@pytest.mark.parametrize("stored", ["600m", None])
def test_edited_quantity_is_noticed(stored: str | None) -> None:
    assert not is_current({"requests": {"cpu": 0.5}}, {"requests": {"cpu": stored}})


def test_text_that_looks_like_a_quantity_is_compared_as_text() -> None:
    assert not is_current({"env": [{"value": "0.5"}]}, {"env": [{"value": "500m"}]})
