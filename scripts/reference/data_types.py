"""Generates the reference of the data types from their class docstrings."""

from __future__ import annotations

import inspect

from crdtmesh.crdts import registry
from reference.markdown import doc_of, table


def data_types() -> dict[str, str]:
    """Returns a page for each type and an index page, as texts by file name."""
    found, rows = {}, []
    for name in registry.names():
        kind = type(registry.get(name))
        page, text = f"{kind.__module__.rpartition('.')[2]}.md", inspect.cleandoc(kind.__doc__ or "")
        found[page] = f"# {name}\n\n{text}\n"
        rows.append((f"[{name}]({page})", " ".join(text.partition("\n\n")[0].split())))
    names = (
        'Each CRDT has the same name everywhere: `registry.get("ORSet")` in the library, `ORSet` in the SDKs, '
        "`--type ORSet` in the shell, `crdtmesh.v1.ORSet` in `ActorSettings.state_type`.\n"
    )
    more = doc_of("crdtmesh/crdts/__init__.py").partition("\n## ")[2]
    found["README.md"] = f"# Replicated data types\n\n{names}\n{table(('type', 'description'), rows)}\n## {more}\n"
    return found
