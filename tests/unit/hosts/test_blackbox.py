from simulations.blackbox.checks import acknowledged_once
from simulations.blackbox.record import Kind, Request
from simulations.clients.history import Outcome
from tests.hosts.blackbox import RealRecord


def record(*, promised_ns: int) -> RealRecord:
    """Records two calls of an opaque actor, at 10 and 20 ns, and one of a CRDT actor. The final states have none of
    them.
    """
    kinds = ((Kind.ADD, "tally", 10), (Kind.ADD, "tally", 20), (Kind.RING, "bell", 10))
    requests = [
        Request(
            number=number, kind=kind, node="h0", target=target, element=str(number), began_ns=began_ns,
            ended_ns=began_ns + 1, outcome=Outcome.OK,
        )
        for number, (kind, target, began_ns) in enumerate(kinds)
    ]  # fmt: skip
    return RealRecord(nodes=3, requests=requests, finals={"tally": {"h0": ()}}, promised_ns=promised_ns)


def test_opaque_calls_are_guaranteed_once_no_voter_runs_the_first_release() -> None:
    found = record(promised_ns=15)

    assert [False, True, True] == [found.is_owed(request) for request in found.requests]
    assert 1 == len(acknowledged_once(found))
    assert (1, 1) == found.early()


def test_all_calls_are_guaranteed_if_all_nodes_run_this_version() -> None:
    found = record(promised_ns=0)

    assert 2 == len(acknowledged_once(found))
    assert (0, 0) == found.early()
