"""Peers that a node finds again after a restart."""

from __future__ import annotations

import asyncio
import json
import threading
from pathlib import Path

import pytest

import gossip
from crdtmesh.node.members import remembered_peers as remembered
from crdtmesh.node.members.remembered_peers import PEERS_MAX, RememberedPeers
from crdtmesh.persistence.node_files import PEERS, NodeFiles

OURS = gossip.Announcement(cluster="c", node="a", endpoint=gossip.Endpoint("127.0.0.1", 7946))


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remembered, "WRITE_DELAY_S", 0.0)


async def offered(folder: Path) -> list[str]:
    """Returns the endpoints that the next run tries."""
    found: list[str] = []
    peers = RememberedPeers(NodeFiles(folder))
    await peers.start(OURS, lambda endpoint: found.append(str(endpoint)))
    await peers.close()
    return found


async def written(peers: RememberedPeers) -> None:
    assert peers._task is not None
    await peers._task


async def remember(folder: Path, *pairs: tuple[str, str]) -> RememberedPeers:
    peers = RememberedPeers(NodeFiles(folder))
    peers.note(pairs)
    await written(peers)
    return peers


async def test_nobody_is_offered_in_the_first_run(tmp_path: Path) -> None:
    assert [] == await offered(tmp_path)


async def test_peers_of_the_last_run_are_offered_but_not_this_node(tmp_path: Path) -> None:
    await remember(tmp_path, ("c", "[::1]:7"), ("b", "127.0.0.1:5"), ("old", "127.0.0.1:7946"))
    assert ["127.0.0.1:5", "[::1]:7"] == await offered(tmp_path)


async def test_last_peers_are_kept_when_all_peers_have_gone(tmp_path: Path) -> None:
    peers = await remember(tmp_path, ("b", "127.0.0.1:5"))
    peers.note([])
    assert ["127.0.0.1:5"] == await offered(tmp_path)


async def test_what_changes_while_it_is_written_is_written_too(tmp_path: Path) -> None:
    peers = RememberedPeers(NodeFiles(tmp_path))
    peers.note([("b", "127.0.0.1:5")])
    await asyncio.sleep(0)
    peers.note([("b", "127.0.0.1:6")])
    await written(peers)
    assert ["127.0.0.1:6"] == await offered(tmp_path)


async def test_the_same_peers_are_not_written_again(tmp_path: Path) -> None:
    peers = await remember(tmp_path, ("b", "127.0.0.1:5"))
    before = (tmp_path / PEERS).stat().st_ino
    task = peers._task
    peers.note([("b", "127.0.0.1:5")])
    assert task is peers._task
    assert before == (tmp_path / PEERS).stat().st_ino


async def test_a_large_mesh_is_remembered_in_part(tmp_path: Path) -> None:
    await remember(tmp_path, *((f"node-{number:03}", f"127.0.0.1:{number + 1}") for number in range(200)))
    assert PEERS_MAX == len(await offered(tmp_path))


async def test_leaving_node_forgets_its_peers_and_records_no_more(tmp_path: Path) -> None:
    peers = await remember(tmp_path, ("b", "127.0.0.1:5"))
    await peers.forget()
    peers.note([("c", "127.0.0.1:6")])
    assert [] == list(tmp_path.iterdir())
    await peers.forget()


def test_write_in_flight_does_not_outlive_the_leave(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    begun, released = threading.Event(), threading.Event()

    def slow_sync(descriptor: int) -> None:
        begun.set()
        released.wait(10)

    async def leave() -> None:
        peers = RememberedPeers(NodeFiles(tmp_path))
        peers.note([("b", "127.0.0.1:5")])
        await asyncio.to_thread(begun.wait, 10)
        asyncio.get_running_loop().call_later(0.1, released.set)
        await peers.forget()

    monkeypatch.setattr("os.fsync", slow_sync)
    asyncio.run(leave())  # also waits for the writer thread

    assert [] == list(tmp_path.iterdir())


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "[]",
        "{}",
        '{"peers": []}',
        '{"peers": {"b": 5}}',
        "[" * 100_000,
        "x" * 100_000,
        '{"peers": {"b": ["x"]}}',
    ],
)
async def test_foreign_file_is_ignored(tmp_path: Path, text: str) -> None:
    (tmp_path / PEERS).write_text(text)
    assert [] == await offered(tmp_path)
    await remember(tmp_path, ("b", "127.0.0.1:5"))
    assert ["127.0.0.1:5"] == await offered(tmp_path)


async def test_invalid_address_is_skipped(tmp_path: Path) -> None:
    names = ["", "x", "host:80", "127.0.0.1:0", "127.0.0.1:99999", "300.0.0.1:5", "127.0.0.1:5"]
    (tmp_path / PEERS).write_text(json.dumps({"peers": {str(at): name for at, name in enumerate(names)}}))
    assert ["127.0.0.1:5"] == await offered(tmp_path)


async def test_unwritable_folder_does_not_stop_the_node(tmp_path: Path) -> None:
    await remember(tmp_path / "missing", ("b", "127.0.0.1:5"))
    assert [] == await offered(tmp_path / "missing")


@pytest.mark.parametrize("present", [[], [("office", "127.0.0.1:1")]])
async def test_absent_member_is_remembered_across_restarts_until_it_is_removed(tmp_path: Path, present) -> None:
    await remember(tmp_path, ("office", "127.0.0.1:1"), ("till", "127.0.0.1:2"))
    peers = RememberedPeers(NodeFiles(tmp_path))
    await peers.start(OURS, lambda endpoint: None)
    peers.note(present, members={"a", "office", "till"})
    assert peers._task is None
    peers.note(present, members={"a", "office"})
    await written(peers)
    assert ["127.0.0.1:1"] == await offered(tmp_path)


async def test_present_peer_displaces_an_absent_one_from_a_full_cache(tmp_path: Path) -> None:
    absent = {f"node-{number:03}": f"127.0.0.1:{number + 1}" for number in range(PEERS_MAX)}
    peers = await remember(tmp_path, *absent.items())
    peers.note([("till", "127.0.0.2:1")], members=absent)
    await written(peers)
    assert "127.0.0.2:1" in await offered(tmp_path)
