"""Generates the reference of the JSON API from the node's OpenAPI document."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from crdtmesh.ui.openapi import document
from reference.markdown import code, doc_of, table


def http() -> str:
    """Returns the page of all paths and their parameters."""
    found = document(())
    operations = [
        (method.upper(), path, operation)
        for path, served in found["paths"].items()
        for method, operation in served.items()
        if method != "parameters"
    ]
    rows = [
        (f"`{method} {path}`", code(each["name"] for each in operation["parameters"]), operation["summary"])
        for method, path, operation in operations
    ]
    meanings = {
        each["name"]: each["schema"].get("description", "")
        for _, _, operation in operations
        for each in operation["parameters"]
    }
    about = doc_of("crdtmesh/ui/openapi.py").partition("\n\n")[2]
    return "\n".join(
        (
            f"{about}\n",
            table(("request", "parameters", "does"), rows),
            "## Parameters\n",
            table(("name", "means"), ((f"`{name}`", text) for name, text in meanings.items() if text)),
            "## Fields\n",
            table(("of", "field", "means"), _fields(found)),
        )
    )


def _fields(found: dict[str, Any]) -> Iterator[tuple[str, ...]]:
    """Yields a table row for each field of a request or response body that has a description."""
    for path, served in found["paths"].items():
        for method, operation in served.items():
            if method == "parameters":
                continue
            bodies = [operation.get("requestBody"), operation["responses"]["200"]]
            for body in bodies:
                for kind in (body or {}).get("content", {}).values():
                    for name, text in _described(kind["schema"]):
                        yield f"`{method.upper()} {path}`", f"`{name}`", text


def _described(schema: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for name, part in schema.get("properties", {}).items():
        if "description" in part:
            yield name, part["description"]
        yield from _described(part.get("items", part))
