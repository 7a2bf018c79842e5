"""The declarations of hidden entries."""

import importlib.util

import pytest

from crdtmesh.replication.hidden import companion_kinds, mesh_kinds
from crdtmesh.replication.hidden.kind import HiddenKind
from crdtmesh.replication.hidden.rules import KINDS
from crdtmesh.replication.outputs import EntryKey
from simulations.checks.hidden_entries import is_undeclared


@pytest.mark.parametrize("module", [mesh_kinds, companion_kinds], ids=["mesh", "companions"])
def test_each_declaration_is_listed(module):
    assert [each for each in vars(module).values() if isinstance(each, HiddenKind)] == list(module.KINDS)


def test_no_two_kinds_have_the_same_key_and_type():
    assert len(KINDS) == len({(kind.prefix, kind.mark, kind.type_name) for kind in KINDS})


def test_each_owner_exists():
    assert [] == [kind.owner for kind in KINDS if importlib.util.find_spec(f"crdtmesh.{kind.owner}") is None]


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        (EntryKey("shop", "milk", "PNCounter"), False),
        (EntryKey("shop", "milk\0expires\0PNCounter", "MVRegister"), False),
        (EntryKey("shop", "milk\0expires\0PNCounter", "ORSet"), True),
        (EntryKey("shop", "milk\0notes", "ORSet"), True),
        (EntryKey("_mesh", "queue\x1fshop\x1ftill", "LWWMap"), False),
        (EntryKey("_mesh", "n1", "LWWRegister"), False),
        (EntryKey("_mesh", "job\x1fj1\0job", "LWWMap"), False),
        (EntryKey("_mesh", "job\x1fj1", "LWWMap"), True),
        (EntryKey("_mesh", "notes\x1fn1", "LWWRegister"), True),
    ],
)
def test_only_a_hidden_entry_of_an_unknown_kind_is_undeclared(key, expected):
    assert expected == is_undeclared(key)
