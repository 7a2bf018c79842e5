"""Builds the workloads that a `MessagePlan` asks for."""

from typing import Any

from simulations.flows.endpoint import Nodes
from simulations.messages.conditions import Conditions
from simulations.messages.instances import InstanceWork
from simulations.messages.listeners import MessageWork
from simulations.messages.outbox import OutboxWork
from simulations.messages.schedules import ScheduleWork
from simulations.messages.stock import StockWork
from simulations.messages.subscriptions import SubscriptionWork
from simulations.runs.plan import MessagePlan, RunPlan
from simulations.world.workloads import Workload


def message_workloads(run: RunPlan, plan: MessagePlan, mesh: Nodes, **shared: Any) -> list[Workload]:
    """Returns the workloads. `shared` has the run's scheduler, streams, trace and history."""
    conditions = Conditions(run, plan, mesh, **shared)
    found: list[Workload] = []
    if "listeners" in plan.parts:
        found.append(MessageWork(plan, mesh, is_concurrent=run.has_concurrent, **shared))
    kinds = {
        "outbox": OutboxWork,
        "subscriptions": SubscriptionWork,
        "schedules": ScheduleWork,
        "stock": StockWork,
        "instances": InstanceWork,
    }
    return found + [kind(conditions) for name, kind in kinds.items() if name in plan.parts]
