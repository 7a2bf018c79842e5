"""Which releases of the text library are accepted."""

import importlib
import importlib.metadata

import pytest

import crdtmesh.crdts.yjs.library


@pytest.mark.parametrize(
    ("found", "is_taken"), [("0.12.50", False), ("0.13.1", False), ("0.14.0", True), ("1.0", True)]
)
def test_release_that_loses_characters_is_refused_by_name(
    monkeypatch: pytest.MonkeyPatch, found: str, is_taken: bool
) -> None:
    monkeypatch.setattr(importlib.metadata, "version", lambda _: found)
    if is_taken:
        importlib.reload(crdtmesh.crdts.yjs.library)
        return
    with pytest.raises(ImportError, match=f"release 0.14 or a later one expected, {found} found"):
        importlib.reload(crdtmesh.crdts.yjs.library)
