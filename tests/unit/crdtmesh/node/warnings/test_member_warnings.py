"""The warnings about members."""

import time
from types import SimpleNamespace

import pytest

import gossip
from crdtmesh.node.mesh_tag import TAG, MeshTag, cluster_hash
from crdtmesh.node.warnings import active, member_warnings
from crdtmesh.node.warnings.member_warnings import ADDRESS_AWAITED_S, MemberWarnings, is_unreachable_from


@pytest.mark.parametrize(
    ("own", "other", "expected"),
    [("127.0.0.1", "192.0.2.1", True), ("127.0.0.1", "127.0.0.2", False), ("192.0.2.2", "192.0.2.1", False)],
)
def test_node_on_loopback_is_unreachable_from_other_machines(own: str, other: str, expected: bool) -> None:
    assert expected is is_unreachable_from(own, other)


def agent_of(name: str, cluster: str, *join: gossip.Endpoint) -> gossip.Agent:
    tag = MeshTag(cluster=cluster_hash(cluster), start_id=bytes(16), link_port=1, grpc_port=2)
    bind = gossip.Endpoint("127.0.0.1", 0)
    return gossip.Agent(gossip.AgentConfig(name=name, bind=bind, tags={TAG: tag.encode()}, join=join))


async def test_remote_node_that_announces_loopback_causes_a_warning() -> None:
    async with agent_of("n1", "home") as agent:
        warnings = MemberWarnings("n1", agent, cluster="home", tagged=cluster_hash("home"))
        # The second source is this machine, for which the address is correct.
        for source in ("198.51.100.1", "127.0.0.1"):
            rejected = gossip.PacketRejected(
                gossip.RejectReason.LOOPBACK, gossip.Endpoint(source, 7946), "'n2' announces 127.0.0.1:7946"
            )
            warnings.take(rejected)

        (text,) = warnings.shown([], [])
        assert "'n2' announces 127.0.0.1:7946" in text
        assert "heard from 198.51.100.1" in text


@pytest.mark.parametrize(
    ("steps", "warns"),
    [([0, 2, 4, 8], False), ([0, 8, 16], True), ([0, 8, "accepted", 16], False), ([0, 3_600], False)],
)
async def test_only_a_lasting_claim_to_a_name_causes_a_warning(steps, warns, monkeypatch, caplog) -> None:
    async with agent_of("n1", "home") as agent:
        warnings = MemberWarnings("n1", agent, cluster="home", tagged=cluster_hash("home"))
        for step in steps:
            if step == "accepted":
                warnings.take(gossip.Established())
            else:
                monkeypatch.setattr(member_warnings, "time", SimpleNamespace(monotonic=lambda at_s=step: at_s))
                warnings.take(gossip.NameConflict("n1", gossip.Endpoint("192.0.2.7", 7946), agent.local.endpoint))
        assert warns is any("--name" in text for text in warnings.shown([], []))
        assert warns is ("member.name_conflict" in caplog.text)


async def test_a_node_that_knows_only_another_cluster_says_so() -> None:
    async with agent_of("n1", "home") as agent, agent_of("n2", "hom", agent.local.endpoint) as other:
        await other.join([agent.local.endpoint])
        warnings = MemberWarnings("n2", other, cluster="hom", tagged=cluster_hash("hom"))

        (text,) = warnings.shown([other.local], [])
        assert text.startswith("n1 at 127.0.0.1:")
        assert "--cluster hom " in text
        assert [] == warnings.shown([other.local, other.local], []), "no warning once it knows its own cluster too"


@pytest.mark.parametrize(
    ("uncounted", "words"),
    [
        ("", "(2 of 5: one more failure loses the majority)"),
        (
            ";u=1",
            "(2 of 5: no majority is left, so requests that need a majority wait), and 'e' can't count",
        ),
    ],
)
async def test_a_node_that_has_not_caught_up_is_no_part_of_a_majority(uncounted: str, words: str) -> None:
    async with agent_of("e", "home") as agent, agent_of("c", "home") as other, agent_of("d", "home") as third:
        agent.set_tags({TAG: agent.local.tags[TAG] + uncounted})
        warnings = MemberWarnings("c", other, cluster="home", tagged=cluster_hash("home"))
        (text,) = warnings.shown([agent.local, other.local, third.local], ["a", "b", "c", "d", "e"])
        assert text.startswith(f"unreachable voters: 'a', 'b' {words}")
        assert text.endswith("crdtmesh members remove a, or the same with another of these names")


@pytest.mark.parametrize(
    ("voters", "words"),
    [
        (
            ["a", "b", "c"],
            ["the disk refused a write, so it does not count toward quorum: 'b' (1 of 3: one more failure"],
        ),
        (
            ["a", "b", "gone"],
            [
                "unreachable voters: 'gone' (1 of 3: no majority is left",
                "the disk refused a write, so it does not count toward quorum: 'b' (1 of 3: no majority is left",
            ],
        ),
    ],
)
async def test_failed_disk_is_reported_at_the_other_nodes(voters: list[str], words: list[str]) -> None:
    async with agent_of("a", "home") as agent, agent_of("b", "home") as other, agent_of("c", "home") as third:
        other.set_tags({TAG: other.local.tags[TAG] + ";r=1"})
        present = [agent.local, other.local, third.local]
        found = MemberWarnings("a", agent, cluster="home", tagged=cluster_hash("home")).shown(present, voters)
        assert len(words) == len(found)
        assert all(text.startswith(start) for text, start in zip(found, words, strict=True)), found
        own = MemberWarnings("b", other, cluster="home", tagged=cluster_hash("home")).shown(present, ["a", "b", "c"])
        assert [] == own, "the failed node reports its own disk in a separate warning"


async def test_node_with_its_disk_warns_that_quorum_waits_for_nodes_that_lost_theirs() -> None:
    async with agent_of("a", "home") as agent, agent_of("b", "home") as other, agent_of("c", "home") as third:
        for each in (other, third):
            each.set_tags({TAG: each.local.tags[TAG] + ";u=1"})
        present = [agent.local, other.local, third.local]
        (text,) = MemberWarnings("a", agent, cluster="home", tagged=cluster_hash("home")).shown(
            present, ["a", "b", "c"]
        )
        assert text.startswith(
            "voters that started without their previous state: 'b', 'c' (2 of 3: no majority is left"
        )


async def test_voter_without_a_link_is_unreachable_even_if_gossip_has_it_alive() -> None:
    async with agent_of("a", "home") as agent, agent_of("b", "home") as other:
        warnings = MemberWarnings("a", agent, cluster="home", tagged=cluster_hash("home"))
        assert [] == warnings.shown([agent.local, other.local], ["a", "b"])
        (text,) = warnings.shown([agent.local, other.local], ["a", "b"], {"b"})
        assert text.startswith("unreachable voters: 'b' (1 of 2: no majority is left")


async def test_key_mismatch_is_not_also_reported_as_a_closed_port() -> None:
    async with agent_of("a", "home") as agent:
        warnings = MemberWarnings("a", agent, cluster="home", tagged=cluster_hash("home"))
        source = gossip.Endpoint("192.0.2.7", 7946)
        in_vain = gossip.JoinFinished(source, "no key opens it")
        warnings.take(in_vain)
        assert ["this node is alone"] == [text[:18] for text in warnings.shown([agent.local], [])]

    async with agent_of("a", "home") as agent:
        warnings = MemberWarnings("a", agent, cluster="home", tagged=cluster_hash("home"))
        warnings.take(gossip.PacketRejected(gossip.RejectReason.DECRYPTION, source, ""))
        warnings.take(in_vain)
        (text,) = warnings.shown([agent.local], [])
        assert "different gossip keys" in text


async def test_a_lasting_loss_of_the_address_is_logged_once_and_shown_until_it_is_back(caplog, monkeypatch) -> None:
    async with agent_of("n1", "home") as agent:
        warnings = MemberWarnings("n1", agent, cluster="home", tagged=cluster_hash("home"))
        for _ in range(3):
            warnings.lost_address("192.0.2.9")
        assert "address.lost" not in caplog.text
        assert 1 == len(warnings.shown([], []))

        later_s = time.monotonic() + ADDRESS_AWAITED_S
        monkeypatch.setattr(active, "time", SimpleNamespace(monotonic=lambda: later_s))
        for _ in range(3):
            warnings.lost_address("192.0.2.9")
        assert 1 == caplog.text.count("address.lost")
        assert 1 == len(warnings.shown([], []))

        warnings.lost_address(None)
        assert [] == warnings.shown([], [])
