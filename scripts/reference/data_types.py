"""Generates the reference of the data types from their class docstrings."""

from __future__ import annotations

import inspect
import re
from typing import Final

from crdtmesh.crdts import registry
from reference.markdown import doc_of, table

_NAMES: Final = """\
Each CRDT has the same name everywhere: `registry.get("ORSet")` in the library, `ORSet` in the SDKs, \
`--type ORSet` in the shell, `crdtmesh.v1.ORSet` in `ActorSettings.state_type`.
"""

_HEADING: Final = re.compile(r"^(?=#+ )", re.MULTILINE)


def data_types() -> str:
    """Returns the page of all types: an overview, a section for each type, and what they have in common."""
    rows, sections = [], []
    for name in registry.names():
        text = inspect.cleandoc(type(registry.get(name)).__doc__ or "")
        rows.append((f"[{name}](#{name.lower()})", " ".join(text.partition("\n\n")[0].split())))
        sections.append(f"## {name}\n\n{_HEADING.sub('#', text)}\n")
    common = doc_of("crdtmesh/crdts/__init__.py").partition("\n## ")[2]
    return "\n".join((_NAMES, table(("type", "description"), rows), *sections, f"## {common}"))
