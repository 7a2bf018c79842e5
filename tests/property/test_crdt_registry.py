"""Every data type has the required tests and documentation, and pure types import no forbidden module."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.counters.counter_pn import PN_COUNTER, PNCounter
from crdtmesh.crdts.errors import UnknownType
from crdtmesh.sdk.live.registry import LIVE_TYPES
from crdtmesh.testing import Product
from tests.mutations import plant
from tests.mutations.faults import CRDTS
from tests.property import test_crdt_forms, test_crdt_laws, test_crdt_nested, test_crdt_specifications, test_crdts_codec
from tests.property.strategies import OPERATIONS

OVERVIEW, *_SECTIONS = (Path(__file__).parents[2] / "docs" / "reference" / "types.md").read_text().split("\n## ")
SECTIONS = {text.partition("\n")[0]: text for text in _SECTIONS}


def _is_in(module: Any) -> Callable[[str], bool]:
    return lambda name: name in module.EACH_TYPE.args[1]


def _has_section(name: str) -> bool:
    """Returns whether the type's section lists every operation and its value, and has a diagram
    of concurrent operations.
    """
    text = SECTIONS.get(name, "")
    is_whole = "─ sync" in text and "reads as" in text.lower()
    operations = registry.get(name).operations.items()
    return is_whole and all(f"`{operation}({', '.join(names)})`" in text for operation, names in operations)


def _has_faults(name: str) -> bool:
    """Returns whether the mutation tests have faults in the type's module, or in a module that only this type uses."""
    module = type(registry.get(name)).__module__
    its_own = {module, *(f"crdtmesh.crdts.{part}" for part, types in plant.TYPES.items() if types == (name,))}
    return any(fault.module in its_own for fault in CRDTS)


REQUIREMENTS: dict[str, Callable[[str], bool]] = {
    "operations to draw": OPERATIONS.__contains__,
    "laws": _is_in(test_crdt_laws),
    "histories": _is_in(test_crdt_specifications),
    "specification": test_crdt_specifications.SPECIFICATIONS.__contains__,
    "histories two maps deep, or refusal": lambda name: (
        name in (*test_crdt_nested.NESTED, *test_crdt_nested.NOT_NESTED)
    ),
    "codec tests": _is_in(test_crdts_codec),
    "JSON and protobuf form": _is_in(test_crdt_forms),
    "live object": lambda name: name in LIVE_TYPES or name == "Row",  # it is the state of no actor
    "section of the reference": _has_section,
    "row of the overview": lambda name: f"[{name}](" in OVERVIEW,
    "planted faults": _has_faults,
}


@pytest.mark.parametrize("name", registry.names())
def test_every_type_has_all_required_parts(name: str) -> None:
    assert [] == [requirement for requirement, holds in REQUIREMENTS.items() if not holds(name)]


def test_bare_registered_type_is_reported_as_incomplete(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(registry._LOADED, "Bare", Product("Bare", count=PN_COUNTER))
    assert list(REQUIREMENTS) == [requirement for requirement, holds in REQUIREMENTS.items() if not holds("Bare")]


@pytest.mark.parametrize("name", registry.names())
def test_drawn_operations_cover_every_operation_of_the_type(name: str) -> None:
    missing = {
        operation for operation in registry.get(name).operations if f"'{operation}'" not in repr(OPERATIONS[name])
    }
    assert set() == missing


def test_unknown_type_is_refused_with_the_nearest_name() -> None:
    with pytest.raises(UnknownType, match="did you mean 'PNCounter'"):
        registry.get("PnCounter")
    with pytest.raises(UnknownType, match="ORSet, PNCounter"):
        registry.get("?")


def test_second_type_of_a_name_is_refused() -> None:
    registry.register(PN_COUNTER)
    with pytest.raises(ValueError, match="already registered"):
        registry.register(PNCounter())
    assert PN_COUNTER is registry.get("PNCounter")


def test_import_in_a_fresh_interpreter_loads_no_network_and_no_generated_code() -> None:
    program = (
        "import sys, crdtmesh.crdts as crdts\n"
        "for name in crdts.__all__: getattr(crdts, name)\n"
        "crdts.registry if hasattr(crdts, 'registry') else None\n"
        "print([m for m in ('asyncio', 'socket', 'ssl', 'grpc', 'google.protobuf') if m in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=600)
    assert "[]\n" == done.stdout
