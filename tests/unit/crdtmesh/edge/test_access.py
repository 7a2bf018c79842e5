"""Authentication and authorization at the endpoints."""

from __future__ import annotations

import contextvars
import logging
import re
from pathlib import Path

import pytest

from crdtmesh.common.local_users import Stranger
from crdtmesh.edge.access import METHODS, Access, Forbidden, NodeRevoked, current
from crdtmesh.edge.policies import Policies, Policy
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.tickets import Ticket, sign_ticket
from crdtmesh.identity.tokens import TokenEntry, hash_of, read_tokens, token_text, write_tokens
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode

TOKEN = token_text(bytes(32))
PROTO = Path(__file__).parents[4] / "proto" / "crdtmesh" / "v1"


def guarded(role: str = "client", *, expires_s: int = 100, policies: Policies | None = None) -> Access:
    entry = TokenEntry(name="till", role=role, hash=hash_of(TOKEN), expires_s=expires_s)
    return Access("home", tokens=lambda: {entry.hash: entry}, policies=policies, is_open=False, wall_s=lambda: 10.0)


def entered(access: Access, method: str = "crdtmesh.v1.State/Get", **shown: object) -> str:
    def run() -> str:
        access.enter(method, **{"is_local": False, **shown})
        return str(current())

    return contextvars.copy_context().run(run)


def test_on_loopback_and_unix_sockets_everyone_is_local() -> None:
    assert "local" == entered(Access("home"), "crdtmesh.v1.Cluster/Leave")
    assert "local" == entered(guarded(), "crdtmesh.v1.Cluster/Leave", is_local=True)


def test_token_identifies_its_client() -> None:
    assert "client/till" == entered(guarded(), authorization=f"Bearer {TOKEN}")
    assert "client/till" == entered(guarded(), authorization=f"bearer  {TOKEN} ")


@pytest.mark.parametrize(
    "authorization",
    ["", TOKEN, f"Basic {TOKEN}", "Bearer ", f"Bearer {TOKEN[:-1]}", f"Bearer {TOKEN}x", "Bearer \udc80"],
)
def test_invalid_token_gets_no_access(authorization: str) -> None:
    access = guarded()
    with pytest.raises(Forbidden) as refused:
        entered(access, authorization=authorization)

    assert refused.value.is_anonymous
    assert {"access.refused.unauthenticated": 1} == access.counters()


def revoked() -> Access:
    access = guarded()
    access.is_node_revoked = lambda: True
    return access


@pytest.fixture
def one_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("crdtmesh.edge.access.is_own_address", lambda address: address == "192.0.2.1")


@pytest.mark.usefixtures("one_address")
@pytest.mark.parametrize("address", ["192.0.2.2", ""], ids=["another machine", "forwarded"])
def test_revoked_node_refuses_other_machines_except_for_metrics(address: str) -> None:
    shown = {"authorization": f"Bearer {TOKEN}", "address": address}
    with pytest.raises(NodeRevoked, match="this node is revoked"):
        entered(revoked(), "crdtmesh.v1.Actors/InvokeStream", **shown)
    assert "client/till" == entered(revoked(), "http/metrics", **shown)


@pytest.mark.parametrize("address", ["127.0.0.1", "::ffff:127.0.0.1"])
def test_revoked_node_serves_its_own_machine(address: str) -> None:
    assert "local" == entered(revoked(), is_local=True)
    assert "client/till" == entered(revoked(), authorization=f"Bearer {TOKEN}", address=address)


@pytest.mark.usefixtures("one_address")
@pytest.mark.parametrize(("address", "expected"), [("192.0.2.1", []), ("192.0.2.2", ["ended"])])
def test_node_that_learns_of_its_revocation_ends_the_streams_of_other_machines(address: str, expected: list) -> None:
    access, ended = guarded(), []

    def stream() -> None:
        access.enter("crdtmesh.v1.State/Watch", is_local=False, authorization=f"Bearer {TOKEN}", address=address)
        with access.lasting(lambda: ended.append("ended")):
            access.is_node_revoked = lambda: True
            access.recheck()

    contextvars.copy_context().run(stream)
    assert expected == ended


def test_token_expires() -> None:
    with pytest.raises(Forbidden):
        entered(guarded(expires_s=10), authorization=f"Bearer {TOKEN}")


def test_only_a_client_certificate_of_this_cluster_identifies_a_client() -> None:
    access = Access("home", is_open=False)
    assert "operator/alice" == entered(access, uris=["spiffe://home/operator/alice"])
    for uris in (
        ["spiffe://elsewhere/operator/alice"],
        ["spiffe://home/node/kitchen"],
        ["spiffe://home/operator/alice", "spiffe://home/operator/bob"],
        ["https://home/operator/alice"],
        [],
    ):
        with pytest.raises(Forbidden):
            entered(access, uris=uris)


@pytest.mark.parametrize(
    ("role", "method", "may"),
    [
        ("reader", "crdtmesh.v1.State/Get", True),
        ("reader", "crdtmesh.v1.State/Update", False),
        ("reader", "crdtmesh.v1.Actors/Invoke", False),
        ("client", "crdtmesh.v1.Actors/InvokeStream", True),
        ("client", "crdtmesh.v1.ActorHost/Connect", False),
        ("client", "http/system", False),
        ("host", "crdtmesh.v1.ActorHost/Connect", True),
        ("host", "crdtmesh.v1.Cluster/Leave", False),
        ("operator", "crdtmesh.v1.Cluster/Leave", True),
        ("client", "crdtmesh.v1.Something/New", False),
        ("operator", "crdtmesh.v1.Something/New", True),
    ],
)
def test_role_decides_which_methods_are_allowed(role: str, method: str, may: bool) -> None:
    access = guarded(role)
    if may:
        assert f"{role}/till" == entered(access, method, authorization=f"Bearer {TOKEN}")
        return
    with pytest.raises(Forbidden) as refused:
        entered(access, method, authorization=f"Bearer {TOKEN}")
    assert not refused.value.is_anonymous
    assert {"access.refused.role": 1} == access.counters()


def test_a_reader_may_open_a_stream_of_calls_and_make_none() -> None:
    access = guarded("reader")

    def run() -> object:
        access.enter("crdtmesh.v1.Actors/InvokeStream", is_local=False, authorization=f"Bearer {TOKEN}")
        return access.check_call(ActorAddress("shop", "list"), "add", None)

    assert access.limits_calls
    assert "its role does not allow it" in str(contextvars.copy_context().run(run))


def test_every_method_of_the_services_has_its_roles() -> None:
    found = set()
    for path in PROTO.glob("*.proto"):
        for service in re.finditer(r"^service (\w+) \{\n(.*?)^\}", path.read_text(), re.MULTILINE | re.DOTALL):
            found |= {f"crdtmesh.v1.{service[1]}/{name}" for name in re.findall(r"rpc (\w+)\(", service[2])}

    assert found == {method for method in METHODS if method.startswith("crdtmesh.")}


def test_policies_limit_calls_and_each_refusal_is_in_the_audit_log(caplog: pytest.LogCaptureFixture) -> None:
    access = Access("home", policies=Policies([Policy.parse("p", "type: deny\nactions: remove\nactors: joe")]))
    target, joe = ActorAddress("shop", "list"), ActorAddress("home", "joe")

    assert access.check_call(target, "add", joe) is None
    assert access.check_call(target, "remove", None) is None
    assert "denies" in str(access.check_call(target, "remove", joe))
    (record,) = caplog.records
    assert "access.refused" == record.getMessage()
    assert "joe" == record.fields["actor"]
    assert {"access.refused.policy": 1} == access.counters()


def test_rate_limit_applies_to_each_client_separately() -> None:
    now_s = [0.0]
    entry = TokenEntry(name="till", role="client", hash=hash_of(TOKEN), expires_s=100)
    access = Access(
        "home",
        tokens=lambda: {entry.hash: entry},
        is_open=False,
        rate_max=10,
        wall_s=lambda: 10.0,
        clock_s=lambda: now_s[0],
    )

    def calls(count: int) -> list[ErrorCode]:
        access.enter("crdtmesh.v1.Actors/InvokeStream", is_local=False, authorization=f"Bearer {TOKEN}")
        found = [access.check_call(ActorAddress("shop", "list"), "add", None) for _ in range(count)]
        return [refusal.code for refusal in found if refusal is not None]

    assert [ErrorCode.LIMIT_REACHED] * 5 == contextvars.copy_context().run(calls, 15)
    with pytest.raises(Forbidden) as refused:
        entered(access, authorization=f"Bearer {TOKEN}")
    assert refused.value.is_too_often
    assert "operator/alice" == entered(access, uris=["spiffe://home/operator/alice"])
    assert "local" == entered(access, is_local=True)

    now_s[0] = 0.5
    assert 1 == len(contextvars.copy_context().run(calls, 6))
    now_s[0] = 100.0
    assert [ErrorCode.LIMIT_REACHED] == contextvars.copy_context().run(calls, 11)


def test_the_audit_log_is_bounded(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    access = guarded()
    for _ in range(500):
        with pytest.raises(Forbidden):
            entered(access)

    assert 500 == access.refused["unauthenticated"]
    assert 30 > len(caplog.records)


def test_tokens_round_trip_through_a_file_that_holds_no_secret(tmp_path: Path) -> None:
    path = tmp_path / "tokens.json"
    assert {} == read_tokens(path)
    entry = TokenEntry(name="till", role="client", hash=hash_of(TOKEN), expires_s=1)
    write_tokens(path, {entry.hash: entry})

    assert {entry.hash: entry} == read_tokens(path)
    assert TOKEN not in path.read_text()


@pytest.mark.parametrize(
    "text",
    ["", "{", "[1]", "[{}]", '[{"name":"x","role":"node","hash":"","expires_s":1}]', '[{"name":"x","role":"root"}]'],
)
def test_invalid_token_file_is_refused(tmp_path: Path, text: str) -> None:
    path = tmp_path / "tokens.json"
    path.write_text(text)
    path.chmod(0o600)
    with pytest.raises(IdentityError, match="no list of tokens"):
        read_tokens(path)


def test_a_policy_that_names_a_template_means_its_instances() -> None:
    access = Access("home", policies=Policies([Policy.parse("p", "type: deny\ntarget_actors: till")]))

    def refused(name: str, parent: str = "", template: str = "") -> bool:
        return access.check_call(ActorAddress("shop", name, parent), "add", None, lambda _: template) is not None

    assert refused("till")
    assert refused("anna", template="till")
    assert not refused("anna", template="list")
    assert access.check_call(ActorAddress("shop", "anna", "till"), "add", None) is not None


@pytest.mark.parametrize(("role", "is_believed"), [("client", False), ("host", True), ("operator", True)])
def test_only_a_host_may_call_as_an_actor(role: str, is_believed: bool) -> None:
    access, joe = guarded(role), ActorAddress("home", "joe")

    def run() -> ActorAddress | None:
        access.enter("crdtmesh.v1.Actors/Invoke", is_local=False, authorization=f"Bearer {TOKEN}")
        return access.spoken_for(joe)

    assert (joe if is_believed else None) == contextvars.copy_context().run(run)


def test_stream_ends_when_its_token_does() -> None:
    entry = TokenEntry(name="till", role="client", hash=hash_of(TOKEN), expires_s=100)
    tokens, now_s, ended = {entry.hash: entry}, [10.0], []
    access = Access("home", tokens=lambda: tokens, is_open=False, wall_s=lambda: now_s[0])

    def run() -> None:
        access.enter("crdtmesh.v1.Actors/InvokeStream", is_local=False, authorization=f"Bearer {TOKEN}")
        with access.lasting(lambda: ended.append(now_s[0])):
            access.recheck()
            now_s[0] = 100.0
            access.recheck()
            now_s[0] = 10.0
            tokens.clear()
            access.recheck()
        access.recheck()

    contextvars.copy_context().run(run)
    assert [100.0, 10.0] == ended


def with_ticket(*keys: str, issuer: str = "client/till", policies: Policies | None = None) -> tuple[Access, str]:
    access = guarded(policies=policies)
    access.ticket_keys = lambda: (b"new", b"old")
    ticket = Ticket(keys, frozenset({"call"}), expires_s=100, issuer=issuer)
    return access, f"Bearer {sign_ticket(ticket, b'old')}"


def test_a_ticket_lets_a_page_call_what_it_names_and_nothing_else() -> None:
    access, shown = with_ticket("shop/Cart/ann", "shop/stock*")
    for method in (*METHODS, "crdtmesh.v1.Cluster/Leave"):
        # Documents are authorized by key, see `edge.documents.authorization`.
        if method not in ("contract", "documents"):
            with pytest.raises(Forbidden, match="role"):
                entered(access, method, authorization=shown, foreign="Origin")

    def calls() -> list[bool]:
        access.enter("contract", is_local=True, authorization=shown, foreign="Origin")
        targets = [("shop", "ann", "Cart"), ("shop", "bob", "Cart"), ("shop", "stock-1", ""), ("_mesh", "stock", "")]
        return [access.check_call(ActorAddress(*target), "take", None) is None for target in targets]

    assert [True, False, True, False] == contextvars.copy_context().run(calls)


def test_expired_ticket_gets_its_reason_and_a_forged_ticket_the_generic_error() -> None:
    access, shown = with_ticket("shop/*")
    access._wall_s = lambda: 100.0
    for authorization, words in ((shown, "has expired"), (f"{shown}A", "a ticket or a token of this cluster expected")):
        with pytest.raises(Forbidden, match=words) as refused:
            entered(access, "contract", authorization=authorization, foreign="Origin")
        assert refused.value.is_anonymous
    assert {"ticket_expired": 1, "unauthenticated": 1} == access.refused


def test_policies_apply_to_a_ticket_as_to_its_requester() -> None:
    policy = Policy.parse("no-till", "type: deny\ncallers: client/till")
    for issuer, may in (("client/till", False), ("client/shop", True)):
        access, shown = with_ticket("shop/*", issuer=issuer, policies=Policies([policy]))

        def refusal(access: Access = access, shown: str = shown) -> object:
            access.enter("contract", is_local=False, authorization=shown)
            return access.check_call(ActorAddress("shop", "stock"), "take", None)

        assert may is (contextvars.copy_context().run(refusal) is None)


def test_browser_client_without_a_ticket_is_not_local() -> None:
    with pytest.raises(Forbidden, match="the Origin header") as refused:
        entered(Access("home"), "contract", is_local=True, foreign="Origin")

    assert refused.value.is_anonymous


@pytest.mark.parametrize("cause", ["expiry", "revocation"])
def test_stream_of_a_ticket_ends_with_the_ticket_or_its_token(cause: str) -> None:
    now_s, revoked_tokens, ended = [10.0], set(), []
    access = Access("home", is_open=False, wall_s=lambda: now_s[0])  # another node than the one that knows the token
    access.ticket_keys, access.is_token_revoked = lambda: (b"key",), revoked_tokens.__contains__
    ticket = Ticket(("shop/*",), frozenset({"call"}), 100, "client/till", issuer_token=hash_of(TOKEN))
    shown = f"Bearer {sign_ticket(ticket, b'key')}"

    def stream() -> None:
        access.enter("contract", is_local=False, authorization=shown)
        with access.lasting(lambda: ended.append(cause)):
            access.recheck()
            assert [] == ended
            if cause == "expiry":
                now_s[0] = 100.0
            else:
                revoked_tokens.add(hash_of(TOKEN))
            access.recheck()

    contextvars.copy_context().run(stream)

    assert [cause] == ended
    assert ({} if cause == "expiry" else {"revoked": 1}) == access.refused
    with pytest.raises(Forbidden, match="has expired" if cause == "expiry" else "is revoked"):
        entered(access, "contract", authorization=shown)


@pytest.mark.parametrize("is_gone", [False, True])
def test_stranger_on_loopback_needs_a_token_and_is_logged_unless_it_has_gone(is_gone: bool) -> None:
    access, stranger = guarded(), Stranger("user ann", "sudo usermod -aG crdtmesh ann", is_gone)
    access.is_open = True

    assert "client/till" == entered(access, stranger=stranger, authorization=f"Bearer {TOKEN}")
    with pytest.raises(Forbidden, match="usermod -aG crdtmesh ann"):
        entered(access, stranger=stranger)
    assert ({} if is_gone else {"unauthenticated": 1}) == access.refused
