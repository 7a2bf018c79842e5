"""`was=` in the Python SDK."""

from types import SimpleNamespace

import pytest

from crdtmesh.edge.adapters.registration import definitions_from
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.sdk import System, action
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.host.call_ids import CallIds
from crdtmesh.sdk.host.host_session import registration
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire.tags import WAS_TAG
from tests.unit.crdtmesh.runtime.mesh import Node


class Cart:
    @action(was="add")
    def put(self, ctx) -> None: ...


def renamed():
    system = System("shop")
    system.actor("cart", was="basket", state=dict)(Cart)
    return system


def test_rename_does_not_make_an_actor_start_at_registration():
    (cart,) = definitions_from(registration(renamed()))
    assert ("basket",) == cart.was
    assert not cart.is_eager


def test_system_cannot_declare_an_earlier_name_too():
    with pytest.raises(DefinitionError, match="was='basket', but that name is declared too"):
        renamed().actor("basket")(Cart)


@pytest.mark.parametrize("text", ["[]", "{", '{"actor": "basket"}', '{"actor": [1]}', '{"actions": {"pot": ["add"]}}'])
def test_malformed_tag_is_refused(text):
    request = registration(renamed())
    request.actor_system.registry.actors["cart"].metadata.tags[WAS_TAG] = text
    with pytest.raises(RegistrationRefused, match=WAS_TAG):
        definitions_from(request)


def test_retry_by_the_renamed_release_gives_a_nested_call_the_same_id():
    def call_id(template, called, aliases):
        context = SimpleNamespace(operation_id="job-1", ref=ActorRef("shop", "ann", template), metadata={}, attempt=1)
        ids = CallIds(context, repeats_calls=False, aliases=aliases)
        return ids.next(ActorRef("shop", template), called, None, ("", b""), "").operation_id

    node = Node()
    node.connect(*definitions_from(registration(renamed())))
    assert call_id("basket", "add", {}) == call_id("cart", "put", node.runtime.instances.aliases.encoded())
