"""Broadcasts after the heal must reach every subscriber whose subscription can be known."""

from types import SimpleNamespace
from typing import Any

from crdtmesh.testing.cluster.world.scheduler import Scheduler
from simulations.clients.history import History, Outcome
from simulations.flows.actors import fan
from simulations.flows.clients import ListenerCheck
from simulations.flows.history import Flow, FlowHistory, Part, Step


def test_an_instance_is_not_waited_for_while_the_node_is_down_that_alone_may_know_of_it() -> None:
    # Otherwise the run would end before that node restarts, and report data that is only on its disk as lost.
    joined = Flow(number=0, node="n2", actor=fan(0), action=Part.JOIN, invoked_ns=0, outcome=Outcome.OK)
    flow_history = FlowHistory([joined], [Step(flow=0, actor=fan(0).name, part=Part.JOIN, node="n2", at_ns=0)])
    mesh: Any = SimpleNamespace(names=["n1", "n2"], nodes={"n1": None, "n2": None})
    endpoint: Any = None
    check = ListenerCheck(
        mesh, scheduler=Scheduler(), endpoint=endpoint, flow_history=flow_history, history=History(ended_ns=0)
    )
    assert ["fan-0"] == check.joined()
    del mesh.nodes["n2"]
    assert [] == check.joined()
