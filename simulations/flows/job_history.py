"""The history of a run's jobs: what clients did, which handlers ran, and which outcomes were reported."""

from dataclasses import dataclass, field
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from simulations.clients.workload import SYSTEM

OVEN: Final = ActorAddress(SYSTEM, "oven")
BAKE: Final = "bake"
ATTEMPTS: Final = 3
"""The number of attempts in the action's retry policy."""

CANCELLED: Final = "cancelled"


@dataclass(slots=True, kw_only=True)
class Execution:
    """One run of a job's handler. Its result is its `serial`, so no two runs return the same result.

    Attributes:
        linked: the nodes that its node had a working link to, from the start and long enough to notify them.
        was_isolated: its node had been without a majority for the grace period, or had no voter list.
        ended_ns: when it returned, raised or was cancelled; 0 while it runs, or if it was lost with its host.
        was_suspected: its node stopped at about that time, or a node with a majority lost contact with it. Either
            justifies a takeover.
        is_interrupted: the handler was cancelled.
        has_returned: it ran to its end without an error.
    """

    serial: int
    node: str
    began_ns: int
    linked: set[str]
    was_isolated: bool
    ended_ns: int = 0
    was_suspected: bool = False
    is_interrupted: bool = False
    has_returned: bool = False


@dataclass(slots=True, kw_only=True)
class Report:
    """An outcome that a node has given a client.

    Attributes:
        outcome: the serial of an execution, `CANCELLED`, or the name of an error code.
        generation: how often an operator had retried the job.
        voters: the number of voters that the reporting node knew.
        decider: the node whose disk alone may have decided the outcome; empty if a majority must have confirmed it.
        is_local: the job was accepted and decided without a majority.
        is_provisional: one of the documented limits allows this outcome to be replaced.
    """

    node: str
    at_ns: int
    outcome: int | str
    generation: int
    voters: int
    decider: str
    is_local: bool
    is_provisional: bool


@dataclass(slots=True, kw_only=True)
class Order:
    """One job.

    Attributes:
        is_named: its id was chosen by the client, so it is claimed before it starts.
        failures: how many of its first executions raise an error.
        is_poison: its handler crashes the host.
        work_ms: how long each execution takes; 0 draws a time.
        submitted_at: the nodes that may have received a submission, with the time of the first.
        created_at: the nodes that received a submission while they had no record of the job.
        accepted_at: the nodes that acknowledged a submission.
        is_cancelled, is_retried: whether a client has requested a cancellation, or a retry.
    """

    number: int
    is_named: bool
    priority: int = 0
    delay_ms: int = 0
    timeout_ms: int = 0
    failures: int = 0
    is_poison: bool = False
    work_ms: int = 0
    submitted_at: dict[str, int] = field(default_factory=dict)
    created_at: set[str] = field(default_factory=set)
    accepted_at: set[str] = field(default_factory=set)
    is_cancelled: bool = False
    is_retried: bool = False
    executions: list[Execution] = field(default_factory=list)
    reports: list[Report] = field(default_factory=list)

    @property
    def id(self) -> str:
        """The id of the job."""
        return f"job-{self.number}"
