"""There are no import cycles, not even for type annotations."""

import grimp
import pytest


@pytest.mark.slow
def test_no_module_imports_itself_through_others() -> None:
    graph = grimp.build_graph("crdtmesh", "gossip", "simulations", "benchmarks", cache_dir=None)
    # `sdk.host` imports itself when it runs as a program, so that its classes are the same ones that users import.
    imports = {module: graph.find_modules_directly_imported_by(module) - {module} for module in graph.modules}
    while free := {module for module, imported in imports.items() if not imported & imports.keys()}:
        imports = {module: imported for module, imported in imports.items() if module not in free}

    # Only cycles and the modules that import them remain.
    assert {} == {module: sorted(imported & imports.keys()) for module, imported in imports.items()}
