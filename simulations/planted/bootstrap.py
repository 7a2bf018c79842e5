"""Planted bugs of new nodes: rules of `tests/property/founding_model.py`, left out of the node."""

from collections.abc import Sequence

from crdtmesh.node.actors.announcer import Announcer
from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.node.voting.first_state import FirstState
from crdtmesh.replication.quorum.bootstrap import Bootstrap
from crdtmesh.replication.quorum.bootstrap_status import BootstrapStatus
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.coordinator.writes import QuorumWrites
from crdtmesh.runtime.startup import Startup
from simulations.joins import stories
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted


def join_as_a_mesh_of_several(patch: Patch) -> None:
    """Violates rule `apart`: a single-node mesh yields (dissolves itself) before it links with other nodes."""
    patch.setattr(BootstrapStatus, "yields_to", lambda self, other: False)


def have_several_give_way_to_one(patch: Patch) -> None:
    """Violates rule `single`: only a node that is alone on its voter list gives up its mesh to join another."""

    def yields_to(self: BootstrapStatus, other: BootstrapStatus) -> bool:
        return original(other, self)

    original = BootstrapStatus.yields_to
    patch.setattr(BootstrapStatus, "yields_to", yields_to)


def keep_the_ballots_of_a_node_alone(patch: Patch) -> None:
    """Violates rule `lower`: a single node strips the ballots from its registers before it joins a mesh."""
    patch.setattr(Bootstrap, "_strip_ballot", lambda self, key, entry: False)


def count_at_once_after_giving_way(patch: Patch) -> None:
    """Violates: a node that gave up its own mesh counts toward quorum only after catching up with its new mesh."""
    given_way: set[Recovery] = set()

    def reset(self: Recovery) -> None:
        begin(self)
        given_way.add(self)

    def has_enough(self: Recovery) -> bool:
        return enough(self) or (
            self in given_way and self._registrations.is_listed and not self._registrations.is_foreign
        )

    begin, enough = Recovery.reset, Recovery._has_enough
    patch.setattr(Recovery, "reset", reset)
    patch.setattr(Recovery, "_has_enough", has_enough)


def go_on_with_what_was_under_way(patch: Patch) -> None:
    """Violates rule `over`: a node that gives up its own mesh ends its operations in flight.

    This applies to both its requests to voters and its callers' requests.
    """
    patch.setattr(QuorumWrites, "end_claims", lambda self: None)
    patch.setattr(Startup, "prepare_to_join", lambda self: None)


def found_a_mesh_at_once(patch: Patch) -> None:
    """Violates rule `look`: a new node searches for peers before it bootstraps a mesh."""
    patch.setattr(Bootstrapper, "_is_first", lambda self: True)


def found_a_mesh_though_invited(patch: Patch) -> None:
    """Violates rule `invited`: an invited node waits for the node that invited it."""

    def is_first(self: Bootstrapper) -> bool:
        self._invitation.by = ""
        return first(self)

    first = Bootstrapper._is_first
    patch.setattr(Bootstrapper, "_is_first", is_first)


def vote_before_the_data_has_arrived(patch: Patch) -> None:
    """Violates: a new node registers as a voter only once it has its linked peers' data."""
    patch.setattr(FirstState, "may_vote", lambda self: True)


def never_vote_after_a_transfer(patch: Patch) -> None:
    """Violates: a transfer only delays a node's registration as a voter."""
    patch.setattr(FirstState, "_release_registrations", lambda self: None)


def take_actors_before_the_data_has_arrived(patch: Patch) -> None:
    """Violates: a fetching node leaves its actors to the nodes that have caught up."""
    patch.setattr(Announcer, "set_fetching", lambda self, is_fetching: None)


PLANTED: Sequence[Planted] = (
    Planted(join_as_a_mesh_of_several, scenario="called_in_its_first_moment"),
    Planted(have_several_give_way_to_one, scenario="called_in_its_first_moment"),
    Planted(keep_the_ballots_of_a_node_alone, scenario="called_in_its_first_moment"),
    Planted(count_at_once_after_giving_way, scenario="partitioned_while_it_joins"),
    Planted(go_on_with_what_was_under_way, scenario="called_while_it_yields"),
    Planted(found_a_mesh_at_once, scenario="started_together"),
    Planted(found_a_mesh_though_invited, scenario="invited_by_one_that_is_off"),
    Planted(vote_before_the_data_has_arrived, history=stories.single_node_grows),
    Planted(never_vote_after_a_transfer, history=stories.two_nodes_join_at_once),
    Planted(take_actors_before_the_data_has_arrived, history=stories.single_node_grows),
)
"""The bugs of this module."""
