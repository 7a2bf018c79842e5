"""Test kits: `ActorTestKit` for actors, and property-based checks for replicated data types.

`ActorTestKit(system)` runs actors without a node, and `ActorTestKit.running(system)` also runs their durable work.
`Replicas` runs an actor with CRDT state under partitions. These have no further dependencies. `check_actor` searches
for a history of such replicas that breaks an invariant. `simulated` runs a whole application on a cluster in virtual
time, under faults. It needs time-machine, which the extra `testing` installs.

`check_laws` checks the lattice laws of a data type, and `check_convergence` runs random histories with partitions,
duplicates and reordering:

    from hypothesis import strategies as st
    from crdtmesh.testing import check_convergence, check_laws, operation

    OPERATIONS = st.one_of(operation("add", st.integers(0, 3)), operation("clear"))

    def test_basket() -> None:
        check_laws(BASKET, OPERATIONS)
        check_convergence(BASKET, OPERATIONS)

`BASKET` is any `crdtmesh.crdts.DataType`, such as your own type or a `Product` of several. The three checks need
hypothesis, which the extra `testing` installs and which is imported on first use. The built-in types are tested with
the same kit.
"""

import importlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from crdtmesh.testing.actors import ActorTestKit as ActorTestKit
    from crdtmesh.testing.actors import ProjectionFailed as ProjectionFailed
    from crdtmesh.testing.checks import check_convergence as check_convergence
    from crdtmesh.testing.checks import check_laws as check_laws
    from crdtmesh.testing.cluster.cluster import SimulatedCluster as SimulatedCluster
    from crdtmesh.testing.cluster.decorator import simulated as simulated
    from crdtmesh.testing.cluster.errors import SimulationWarning as SimulationWarning
    from crdtmesh.testing.counterexample import Counterexample as Counterexample
    from crdtmesh.testing.histories import Event as Event
    from crdtmesh.testing.histories import History as History
    from crdtmesh.testing.histories import Recorder as Recorder
    from crdtmesh.testing.pages import Page as Page
    from crdtmesh.testing.partitions.check import check_actor as check_actor
    from crdtmesh.testing.partitions.replicas import Replicas as Replicas
    from crdtmesh.testing.partitions.story import Call as Call
    from crdtmesh.testing.product import Product as Product
    from crdtmesh.testing.strategies import operation as operation
    from crdtmesh.testing.system.kit import NotSettled as NotSettled
    from crdtmesh.testing.system.kit import SystemKit as SystemKit
    from crdtmesh.testing.worlds import Step as Step
    from crdtmesh.testing.worlds import World as World

_MODULES: Final = {
    "ActorTestKit": "actors",
    "Call": "partitions.story",
    "Counterexample": "counterexample",
    "Event": "histories",
    "History": "histories",
    "NotSettled": "system.kit",
    "Page": "pages",
    "Product": "product",
    "ProjectionFailed": "actors",
    "Recorder": "histories",
    "Replicas": "partitions.replicas",
    "SimulatedCluster": "cluster.cluster",
    "SimulationWarning": "cluster.errors",
    "Step": "worlds",
    "SystemKit": "system.kit",
    "World": "worlds",
    "check_actor": "partitions.check",
    "check_convergence": "checks",
    "check_laws": "checks",
    "operation": "strategies",
    "simulated": "cluster.decorator",
}


if not TYPE_CHECKING:  # otherwise type checkers would accept any misspelt name
    __all__ = sorted(_MODULES)  # noqa: PLE0605 - type checkers read the imports above

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        try:
            module = importlib.import_module(f"{__name__}.{_MODULES[name]}")
        except ModuleNotFoundError as error:
            if error.name not in ("hypothesis", "time_machine"):
                raise
            words = f"crdtmesh.testing.{name} needs {error.name.replace('_', '-')}, which is not installed"
            raise ModuleNotFoundError(f"{words}; pip install 'crdtmesh[testing]'", name=error.name) from error
        return getattr(module, name)
