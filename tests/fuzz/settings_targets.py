"""Fuzz targets for what people write or install: settings, schedules, resources and credentials."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final

from crdtmesh.common.cron_times import CronInvalid, parse_cron
from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.common.nested_calls import parse_nested
from crdtmesh.common.rates import parse_rates
from crdtmesh.common.retry_policy import parse_policies
from crdtmesh.common.work_tags import parse_tag
from crdtmesh.config.remotes import parse_remotes
from crdtmesh.controller import render
from crdtmesh.controller.fields import Rejected
from crdtmesh.crdts.core.values import encode
from crdtmesh.edge.policies import Policy
from crdtmesh.errors import ConfigError
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.invitations import Token
from crdtmesh.identity.keys import encode_keys, parse_keys
from crdtmesh.identity.names import parse as parse_name
from crdtmesh.persistence.sql.mariadb_greeting import lacks_tls
from crdtmesh.persistence.sql.spawn_table import UnreadableSnapshot, decrypt, parse_tags
from crdtmesh.runtime.durable.tasks.finished_tasks import batch_in
from crdtmesh.runtime.state import ancestry, receipts
from crdtmesh.runtime.topics.message_blocks import head_of, message_in
from crdtmesh.sdk import RetryAfter
from tests.fuzz.engine import Target


def _token(data: bytes) -> None:
    with suppress(IdentityError):
        Token.decode(data.decode("latin-1"))


def _token_seeds() -> list[bytes]:
    token = Token(
        address="10.0.0.1:7948", fingerprint="ab" * 32, cluster="c", id="00" * 8, secret="11" * 16, expires_s=9
    )
    return [each.encode().encode() for each in (token, replace(token, aliases=("10.0.1.1:7948",)))]


_SITE: Final = f"{'a' * 16}-{'b' * 16}"


def _receipt_seeds() -> list[bytes]:
    receipt, mark = "c" * 18, f"{'d' * 16}.7"
    texts = f"{receipt} {mark} - {receipt}", f"{mark} {receipt}", f"\n{_SITE} 0 {mark} {receipt}"
    return [text.encode() for text in texts]


def _receipts(data: bytes) -> None:
    """Reads the input as an attempt, as a listing and as a stored tag."""
    text = data.decode("latin-1")
    receipts.parse_listing(text)
    attempt = receipts.parse_attempt(text) or receipts.Attempt("e" * 18, f"{'d' * 16}.8")
    stored = receipts.without_forgotten(text, {"f" * 16: 1})
    if (record := receipts.record_in(stored, _SITE)) is not None:
        record.is_outdated(attempt)
        assert receipts.parse_listing(record.listing(attempt)) is not None
        after = record.after(attempt)
        assert after.has_applied(attempt)
        receipts.with_record(stored, _SITE, after, 0)


def _keys(data: bytes) -> None:
    with suppress(IdentityError):
        parse_keys(data)


def _policy(data: bytes) -> None:
    with suppress(ConfigError):
        Policy.parse("p", data.decode("utf-8", "replace"))


_RESOURCES: Final = b"""apiVersion: spawn-eigr.io/v1
kind: ActorHost
metadata: {name: shop, annotations: {spawn-eigr.io/app-port: "8091"}}
spec: {host: {image: shop, ports: [{containerPort: 80}]}, replicas: 3, autoscaler: {max: 5}}
"""


def _resources(data: bytes) -> None:
    with suppress(Rejected):
        render.as_yaml(render.render(render.read_documents(data), node_image="crdtmesh").objects)


def _cron(data):
    with suppress(CronInvalid):
        parse_cron(data.decode("utf-8", "replace")).after(1_774_746_000_000)  # the night of a clock change


def _rates(data):
    with suppress(ValueError):
        parse_rates(data.decode("utf-8", "replace"))


def _retry_after(data):
    with suppress(ValueError):
        assert RetryAfter(data).values["delay_ms"] >= 0


def _retry_policies(data):
    with suppress(ValueError):
        parse_policies(data.decode("utf-8", "replace"))


def _nested_call(data):
    call = parse_nested(data.decode("utf-8", "replace"), "a")
    assert call is None or call == parse_nested(call.encoded(), "a")
    tag = parse_tag(data.decode("utf-8", "replace"))
    assert tag == parse_tag(tag.encoded())


def _database_url(data):
    with suppress(ValueError):
        DatabaseUrl.parse(data.decode("utf-8", "replace")).text()


def _remotes(data):
    with suppress(ConfigError):
        parse_remotes([data.decode("utf-8", "replace")], own_system="shop", is_insecure=False)


def _spawn_row(data):
    with suppress(UnreadableSnapshot):
        parse_tags(data)
    with suppress(UnreadableSnapshot):
        decrypt(data, [bytes(32)])


def _ancestry(data: bytes) -> None:
    """Reads the input as a task's key, as a batch of finished tasks, and as the name of a stored message."""
    name = data.decode("utf-8", "replace")
    assert name.startswith(ancestry.bare(name))
    if (found := ancestry.ancestry_in(name)) is not None:
        assert found == ancestry.decoded(found.encoded())
    for task in batch_in(encode(data)).tasks:
        assert task == ancestry.decoded(task).encoded()
    element = encode([1 << 50, data, "", b"", None, ""])
    message = message_in(element)
    assert element == encode(message.to_plain())
    assert message.name == head_of(element)[1]


TARGETS: Final = (
    Target(
        "ancestry",
        ("crdtmesh.runtime.state.ancestry", "crdtmesh.runtime.topics.message_blocks"),
        lambda: [b"call\x1f\x1e" + b"ab" * 22, b"1" * 19 + b"-j" + b"0" * 27, bytes(28), bytes(20) + b"\xff" * 23],
        _ancestry,
    ),
    Target(
        "spawn_row",
        ("crdtmesh.persistence.sql.spawn_table",),
        lambda: [b'{"a": "b"}', b"\x01\x0aAES.GCM.V1" + bytes(40)],
        _spawn_row,
    ),
    Target(
        "mariadb_greeting",
        ("crdtmesh.persistence.sql.mariadb_greeting",),
        lambda: [b"Z\0\0\0\n5.5.5-10.11.6-MariaDB\0\7\0\0\0saltsalt\0\xfe\xf7"],
        lacks_tls,
    ),
    Target("remotes", ("crdtmesh.config.remotes",), lambda: [b"a=tls:h:1, tls:[::1]:2,b=127.0.0.1:3"], _remotes),
    Target(
        "database_url",
        ("crdtmesh.common.database_urls",),
        lambda: [b"postgresql://mesh:p%40ss@[::1]:5432/mesh?sslmode=require", b"mariadb://db/mesh?connect_timeout=5"],
        _database_url,
    ),
    Target(
        "cron",
        ("crdtmesh.common.cron_",),
        lambda: [b"CRON_TZ=Europe/Berlin 0 30 2 ? * SAT-SUN", b"*/5 22-2 1,L * 5#2", b"@every 1h30m", b"@daily"],
        _cron,
    ),
    Target("nested_call", ("crdtmesh.common.nested_calls",), lambda: [b"a,b,2,1"], _nested_call),
    Target("receipts", ("crdtmesh.runtime.state.receipts",), _receipt_seeds, _receipts),
    Target("rates", ("crdtmesh.common.rates",), lambda: [b'{"a":"5/s","b":"1 / 10 minutes"}'], _rates),
    Target(
        "retry_after",
        ("crdtmesh.sdk.actors.retry", "crdtmesh.common.durations"),
        lambda: [b"60, 1.5", b"1h30m", b"Wed, 21 Oct 2015 07:28:00 GMT", b"2015-10-21T07:28:00+02:00"],
        _retry_after,
    ),
    Target("retry_policies", ("crdtmesh.common.retry_policy",), lambda: [b'{"a":[5,1000,9000]}'], _retry_policies),
    Target("kubernetes_resources", ("crdtmesh.controller.",), lambda: [_RESOURCES], _resources),
    Target("invitation", ("crdtmesh.identity.invitations",), _token_seeds, _token),
    Target("gossip_keys", ("crdtmesh.identity.keys",), lambda: [encode_keys([bytes(32)]), b'["AAAA"]'], _keys),
    Target("policy", ("crdtmesh.edge.policies",), lambda: [b"type: allow\nactors: a*, b\nactions: *\n# x\n"], _policy),
    Target(
        "certificate_name",
        ("crdtmesh.identity.names",),
        lambda: [b"spiffe://home/node/kitchen"],
        lambda data: parse_name(data.decode("utf-8", "replace")),
    ),
)
