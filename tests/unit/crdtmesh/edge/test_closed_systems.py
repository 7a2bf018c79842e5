"""Which policies close a system, and that no request of a client hides its system from them."""

import pytest
from google.protobuf import message_factory

from crdtmesh.edge.access import METHODS, Access, Principal
from crdtmesh.edge.policies import Policies, Policy
from crdtmesh.edge.request_systems import systems_in
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, cluster_pb2, state_pb2

WHOLE = "type: deny\ncallers: */till\ntarget_systems: shop\n"


@pytest.mark.parametrize(
    ("policy", "role", "is_closed"),
    [
        (WHOLE, "client", True),
        (WHOLE, "reader", True),
        (WHOLE + "actions: *\ntarget_actors: *", "client", True),
        ("type: deny\ncallers: client/*", "client", True),
        (WHOLE, "host", False),
        (WHOLE, "operator", False),
        (WHOLE + "target_actors: ledger", "client", False),
        (WHOLE + "actions: book", "client", False),
        (WHOLE + "actor_systems: web", "client", False),
        (WHOLE.replace("shop", "office"), "client", False),
        (WHOLE.replace("till", "desk"), "client", False),
        ("type: deny\ntarget_systems: shop", "client", False),
        ("type: allow\ncallers: client/desk", "client", False),
    ],
)
def test_only_a_denial_of_everything_to_named_clients_closes_a_system(policy, role, is_closed):
    access = Access("home", policies=Policies([Policy.parse("p", policy)]))

    assert is_closed == bool(access.closing_policy(Principal(role, "till"), "shop"))


def name_systems(message, path=""):
    """Sets each field that names a system to its own path, and yields these paths."""
    for field in message.DESCRIPTOR.fields:
        if field.message_type is None:
            if "system" in field.name:
                setattr(message, field.name, path + field.name)
                yield path + field.name
        elif not field.message_type.GetOptions().map_entry and path.count(".") < 3:
            value = getattr(message, field.name)
            yield from name_systems(value if hasattr(value, "DESCRIPTOR") else value.add(), f"{path}{field.name}.")


def test_each_system_in_a_clients_request_is_checked():
    pool, checked = state_pb2.DESCRIPTOR.pool, []
    for path in [path for path, roles in METHODS.items() if "client" in roles]:
        if not path.startswith(tuple(f"crdtmesh.v1.{name}/" for name in ("State", "Actors", "Cluster"))):
            continue
        method = pool.FindMethodByName(path.replace("/", "."))
        if not method.client_streaming and method.input_type.name != "InvocationRequest":  # these are calls
            request = message_factory.GetMessageClass(method.input_type)()
            named = list(name_systems(request))
            assert named == list(systems_in(request)), path
            checked += named
    assert {"system", "key.system", "others.key.system", "selector.system"} < set(checked)


def test_request_without_a_system_has_the_default_one_unless_it_lists_all():
    assert [""] == list(systems_in(cluster_pb2.ExplainRequest()))
    assert [] == list(systems_in(actors_pb2.ListActorsRequest()))
