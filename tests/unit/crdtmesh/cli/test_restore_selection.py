"""Which entries of a backup the arguments of `state restore` select."""

from types import SimpleNamespace

from crdtmesh.cli.state.restore import _selected
from crdtmesh.common.entry_keys import entry_key
from crdtmesh.replication.outputs import EntryKey


def test_renamed_actor_and_template_are_found_under_their_new_names() -> None:
    ann, till = (EntryKey("shop", key, "LWWRegister") for key in (entry_key("ann", "basket"), "desk"))
    saved = SimpleNamespace(
        streams=lambda _: [], keys=lambda _, prefix: [key for key in (ann, till) if key.key.startswith(prefix)]
    )
    actors = [
        SimpleNamespace(system="shop", name="cart", other_names=("basket",)),
        SimpleNamespace(system="shop", name="till", other_names=("desk",)),
    ]
    assert [ann] == _selected(saved, "shop/", "cart", actors, is_prefix=True)
    assert [ann] == _selected(saved, "shop/ann", "cart", actors, is_prefix=False)
    assert [till] == _selected(saved, "shop/till", "", actors, is_prefix=False)
