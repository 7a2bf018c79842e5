"""Access tickets state what their holder may do, and cannot be forged or altered without a key."""

from __future__ import annotations

from typing import Any

import pytest

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.identity.errors import IdentityError, TicketExpired
from crdtmesh.identity.tickets import TICKET_CHARS_MAX, Ticket, is_ticket, read_ticket, sign_ticket

KEY = bytes(range(32))
TICKET = Ticket(("shop/Cart/ann", "shop/stock-?"), frozenset({"call", "read"}), expires_s=100, issuer="client/till")
TEXT = sign_ticket(TICKET, KEY)


def test_any_node_with_one_of_the_keys_reads_a_ticket() -> None:
    assert is_ticket(TEXT)
    assert TICKET == read_ticket(TEXT, (b"newer", KEY), now_s=99.9)
    assert read_ticket(TEXT, (b"newer",), now_s=10.0) is None
    assert read_ticket(TEXT, (), now_s=10.0) is None


def test_only_a_genuine_ticket_is_reported_as_expired() -> None:
    with pytest.raises(TicketExpired):
        read_ticket(TEXT, (KEY,), now_s=100.0)
    assert read_ticket(TEXT, (b"newer",), now_s=100.0) is None


def test_a_ticket_that_no_node_would_accept_because_of_its_size_is_not_issued() -> None:
    def with_patterns(pattern: str) -> Ticket:
        return Ticket((pattern,) * 16, frozenset({"read"}), expires_s=100, issuer="client/till")

    largest_ascii = with_patterns("shop/".ljust(256, "x"))
    assert largest_ascii == read_ticket(sign_ticket(largest_ascii, KEY), (KEY,), now_s=10.0)
    with pytest.raises(IdentityError, match="use fewer or shorter patterns"):
        sign_ticket(with_patterns("shop/".ljust(80, "ж")), KEY)


def test_modified_ticket_is_refused() -> None:
    for at in range(len("crdtmesh-ticket-1."), len(TEXT) - 1):
        other = "A" if TEXT[at] != "A" else "B"
        assert read_ticket(TEXT[:at] + other + TEXT[at + 1 :], (KEY,), now_s=10.0) is None
    for text in ("crdtmesh-ticket-1.", TEXT[:-1], TEXT.replace(".", ""), f"{TEXT}é", TEXT + "A" * TICKET_CHARS_MAX):
        assert read_ticket(text, (KEY,), now_s=10.0) is None


@pytest.mark.parametrize(
    ("right", "system", "key", "expected"),
    [
        ("call", "shop", entry_key("ann", "Cart"), True),
        ("read", "shop", "stock-1", True),
        ("write", "shop", "stock-1", False),
        ("read", "shop", "stock-12", False),
        ("read", "shops", "stock-1", False),
        ("call", "shop", entry_key("bob", "Cart"), False),
    ],
)
def test_ticket_covers_only_the_keys_and_rights_that_it_names(
    right: Any, system: str, key: str, expected: bool
) -> None:
    assert expected is TICKET.allows(right, system, key)


def test_no_ticket_covers_internal_entries() -> None:
    everything = Ticket(("*/*",), frozenset({"read"}), expires_s=100, issuer="local")

    assert everything.allows("read", "shop", "[stock]\n")
    assert not everything.allows("read", "_mesh", "voters")


@pytest.mark.parametrize("keys", [(), ("shop",), ("/x",), ("shop/",), ("s/" + "x" * 255,), ("shop/*",) * 17])
def test_invalid_patterns_are_refused(keys: tuple[str, ...]) -> None:
    with pytest.raises(IdentityError, match="SYSTEM/KEY"):
        Ticket(keys, frozenset({"call"}), expires_s=100, issuer="local")


def test_a_ticket_for_nothing_is_refused() -> None:
    with pytest.raises(IdentityError, match="call, read, write"):
        Ticket(("shop/*",), frozenset(), expires_s=100, issuer="local")
