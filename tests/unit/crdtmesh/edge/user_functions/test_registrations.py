import json
from pathlib import Path

import pytest

from crdtmesh.edge.user_functions.registrations import SYSTEMS_MAX, Registrations
from crdtmesh.persistence.node_files import HTTP_HOSTS, NodeFiles
from tests.unit.crdtmesh.edge.user_functions.registrations_helpers import request

WHERE = "127.0.0.1:8090"


def read(folder: Path) -> dict[str, dict[str, dict[str, str]]]:
    """Returns the stored systems, actors and first actions, by the user function's address."""
    return {
        where: {
            each.actor_system.name: {
                name: actor.actions[0].name for name, actor in each.actor_system.registry.actors.items()
            }
            for each in requests
        }
        for where, requests in Registrations(NodeFiles(folder)).load().items()
    }


def test_first_run_has_no_registrations(tmp_path: Path) -> None:
    assert {} == read(tmp_path)


def test_what_was_registered_is_there_in_the_next_run(tmp_path: Path) -> None:
    kept = Registrations(NodeFiles(tmp_path))
    kept.add(WHERE, request("shops", till="sell"))
    kept.add("app:8091", request("banks", safe="lock"))

    assert {WHERE: {"shops": {"till": "sell"}}, "app:8091": {"banks": {"safe": "lock"}}} == read(tmp_path)


def test_a_later_registration_replaces_its_actors_and_keeps_the_others(tmp_path: Path) -> None:
    kept = Registrations(NodeFiles(tmp_path))
    kept.add(WHERE, request("shops", till="sell", door="open"))
    kept.add(WHERE, request("shops", till="close"))
    kept.add(WHERE, request("banks", safe="lock"))

    assert {WHERE: {"shops": {"till": "close", "door": "open"}, "banks": {"safe": "lock"}}} == read(tmp_path)


def test_new_registration_replaces_the_actors_of_an_earlier_run(tmp_path: Path) -> None:
    Registrations(NodeFiles(tmp_path)).add(WHERE, request("shops", till="sell"))
    Registrations(NodeFiles(tmp_path)).load()
    later = Registrations(NodeFiles(tmp_path))
    later.load()
    later.add(WHERE, request("shops", door="open"))
    later.add(WHERE, request("shops", bell="ring"))

    assert {WHERE: {"shops": {"door": "open", "bell": "ring"}}} == read(tmp_path)


def test_remote_registration_is_remembered_as_remote(tmp_path: Path) -> None:
    Registrations(NodeFiles(tmp_path)).add("app:8091", request("shops", till="sell"), is_remote=True)
    later = Registrations(NodeFiles(tmp_path))
    later.load()
    assert {"app:8091"} == later.remote

    later.add("app:8091", request("shops", till="sell"))
    later = Registrations(NodeFiles(tmp_path))
    later.load()
    assert not later.remote


def test_the_file_of_earlier_builds_is_read(tmp_path: Path) -> None:
    Registrations(NodeFiles(tmp_path)).add(WHERE, request("shops", till="sell"))
    path = tmp_path / HTTP_HOSTS
    path.write_text(json.dumps(json.loads(path.read_text())["hosts"]))

    assert {WHERE: {"shops": {"till": "sell"}}} == read(tmp_path)


def test_identical_registration_writes_nothing(tmp_path: Path) -> None:
    kept = Registrations(NodeFiles(tmp_path))
    kept.add(WHERE, request("shops", till="sell"))
    (tmp_path / HTTP_HOSTS).unlink()
    kept.add(WHERE, request("shops", till="sell"))

    assert not (tmp_path / HTTP_HOSTS).exists()


def test_systems_of_one_user_function_are_bounded(tmp_path: Path) -> None:
    kept = Registrations(NodeFiles(tmp_path))
    for number in range(SYSTEMS_MAX + 3):
        kept.add(WHERE, request(f"system-{number}", till="sell"))

    assert [f"system-{number}" for number in range(3, SYSTEMS_MAX + 3)] == list(read(tmp_path)[WHERE])


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"{",
        b"[]",
        b"null",
        b'{"a": 1}',
        b'{"a": {"b": 1}}',
        b'{"a": {"b": "!"}}',
        b'{"a": {"b": "/w=="}}',
        b"{\xff",
    ],
)
def test_unreadable_file_is_renamed(tmp_path: Path, data: bytes) -> None:
    (tmp_path / HTTP_HOSTS).write_bytes(data)

    assert {} == read(tmp_path)
    assert data == (tmp_path / HTTP_HOSTS).with_suffix(".unreadable").read_bytes()
    Registrations(NodeFiles(tmp_path)).add(WHERE, request("shops", till="sell"))
    assert {WHERE: {"shops": {"till": "sell"}}} == read(tmp_path)
