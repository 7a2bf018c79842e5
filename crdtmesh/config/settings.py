"""Settings of a node: one frozen dataclass.

Decides: names, types, defaults and checks of every setting. Leaves out: where they come from (`sources`), and
acting on them (the node does).
"""

from __future__ import annotations

import contextlib
import dataclasses
import difflib
import ipaddress
import os
import platform
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, Literal, TypeVar

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.common.durations import durability_ms, duration_ms
from crdtmesh.common.levels import Level, LevelInvalid, parse_level
from crdtmesh.common.networks import AllowedNetwork
from crdtmesh.crdts.registry import built_in
from crdtmesh.errors import ConfigError
from crdtmesh.identity.files import IdentityFolder

Discovery = Literal["mdns", "dns", "static", "none"]
ApiAuth = Literal["token", "certificate"]
LogLevel = Literal["debug", "info", "warning", "error"]

V = TypeVar("V")

# As of replication's rules for keys.
PATTERN_CHARS_MAX: Final = 256

EXPECTED_NODES_MAX: Final = 9_999  # clusters of memberlist are run up to a few thousand

COUNT_MAX: Final = 100_000_000  # beyond what a process of Python can hold

# Above what a node serves.
API_RATE_MAX: Final = 1_000_000

# Six hops of a mesh of 15 nodes take six minutes then, and what was lost is repaired as late.
PUSH_INTERVAL_MS_MAX: Final = 60_000

TTL_WAIT_S_MAX: Final = 366 * 86_400

# A new node gets a document in one message.
DOCUMENT_MB_MAX: Final = 64

ENVIRONMENT_PREFIX: Final = "CRDTMESH_"

# A socket path is copied into a fixed field of 108 bytes, its closing zero included.
SOCKET_PATH_SIZE_BYTES_MAX: Final = 107

# Each name costs a lookup per round; the membership layer takes no more.
DNS_NAMES_MAX: Final = 32

PORTS: Final = ("gossip_port", "link_port", "grpc_port", "http_port", "join_port")

COUNTS: Final[Mapping[str, tuple[int, int]]] = {
    **dict.fromkeys(PORTS, (0, 65_535)),
    "user_function_port": (1, 65_535),
    "expected_nodes": (0, EXPECTED_NODES_MAX),
    "activations_max": (1, COUNT_MAX),
    "memory_mb_max": (0, COUNT_MAX),
    "api_rate_max": (0, API_RATE_MAX),
    "push_interval_ms": (0, PUSH_INTERVAL_MS_MAX),
    "ttl_wait_s": (0, TTL_WAIT_S_MAX),
    "document_mb_max": (1, DOCUMENT_MB_MAX),
}

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]{0,127}")
# A rule before another one, as `a/*=30m; b/*=2h` has it. Keys may hold bare numbers there: `colour=3;size=5`.
_VALUE_WITHIN = re.compile(r"=([^=;\n]*[^=;\n\d\s]\s*)[;\n]")
_ORIGIN = re.compile(r"https?://(?:\[[0-9a-f:.]+\]|[a-z0-9._-]+)(?::[0-9]{1,5})?")


def _default_name() -> str:
    host = re.sub(r"[^A-Za-z0-9.-]", "-", platform.node()).strip(".-")
    return host[:128] or "node"


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeConfig:
    """Everything a node can be told.

    Attributes:
        name: unique in the cluster: letters, digits, dots, hyphens; at most 128. Default: the host's name.
        cluster: which cluster to belong to; in the discovery record and in every handshake. Others are ignored.
        system: the actor system that `invoke` and `state` use when none is named.
        data_dir: where state is kept. Default: `~/.local/share/crdtmesh/NAME`.
        store: `sqlite` (the default: a file in `data_dir`), or a database: `postgresql://USER@HOST/NAME` or
            `mariadb://USER@HOST/NAME`. A store that `data_dir` already holds stays in use.
        store_password_file: a file with the database's password. Default: the variable `CRDTMESH_STORE_PASSWORD`.
        store_claim: for pods with random names: take over a store that no running node holds, with its node's name.
        store_pool: nodes claim only stores of the same pool. Default: `system`.
        storage_key_file: keys that encrypt the store, one a line in base64; the first encrypts. Default: the variable
            `CRDTMESH_STORAGE_KEY`, else no encryption.
        bind: address of gossip and peer links. Beyond loopback it needs certificate and gossip keys, or `insecure`.
        advertise: the address others should use; needed only when `bind` is 0.0.0.0 or ::, and then guessed if absent.
        api_bind: address of the gRPC and HTTP endpoints. Default: `bind` if it is loopback, else 127.0.0.1.
        api_loopback: also serve both endpoints on 127.0.0.1, without TLS or a token, when `api_bind` is beyond it.
        api_auth: what clients show when `api_bind` is beyond loopback: a `token`, or a client `certificate`.
        api_rate_max: requests and calls a second of one client beyond this machine; 0 for any number.
        gossip_port: UDP and TCP; 0 takes a free one. Likewise `link_port`, `grpc_port` and `http_port` (TCP).
        join_port: TCP, likewise; open only where the authority's key is, for machines that redeem an invitation.
        socket: path of the gRPC Unix socket; at most 107 bytes. Default: `DATA_DIR/run/node.sock`.
        http_socket: path of the HTTP Unix socket, likewise. Default: `DATA_DIR/run/http.sock`.
        user_function_host: where actors that were registered by HTTP are called: an address or a name.
        user_function_port: the port there.
        protos: folder of `.proto` files, or a descriptor set: their services call actors, by gRPC and by JSON.
        callback_allow: `NETWORK:PORT`, `NETWORK:FIRST-LAST` or `NETWORK` where actors may be called beside loopback.
        origin_allow: origins of web pages that may call the services of `protos` with a ticket, such as
            `https://shop.example`.
        join: `HOST:PORT` of gossip ports to contact at the start.
        discovery: `mdns`, `dns` (`join` holds names, looked up again and again), `static` (only `join`) or `none`
            (wait to be found).
        actors: `MODULE:SYSTEM` of a Python actor system to host in a child process.
        reload: changed files of these actors bring a new child in the place of the old one, while you develop.
        identity_dir: where certificates and keys are. Default: `~/.config/crdtmesh/CLUSTER`.
        authority: certificates of who signs for this cluster, PEM. Default: `IDENTITY_DIR/authority.pem`.
        certificate: this node's certificate, PEM. Default: `IDENTITY_DIR/nodes/NAME.pem`.
        certificate_key: its private key, PEM; by default it stands in the same file.
        gossip_keys: keys that seal gossip, one a line in base64. Default: `IDENTITY_DIR/gossip.keys`.
        gossip_label: bound into each sealed packet. Default: `cluster`; empty among Serf's own agents, which know none.
        gossip_allow: networks in which members may announce addresses, such as `10.0.0.0/8`; none: all.
        insecure: accept unencrypted, unauthenticated peers beyond loopback; certificates and keys are not used.
        log_level: `debug`, `info`, `warning`, `error`.
        expected_nodes: size of the finished cluster, 0 if not known; fewer than half of it and one are no majority.
        votes: count in majorities; false for a node that is often away, such as a laptop. It holds and serves all.
        activations_max: actors in memory at once; beyond, idle ones give way, and when none is idle calls are refused.
        memory_mb_max: of the node's process, above which idle actors give up theirs; 0: half of what there is.
        types: `PATTERN=TYPE` for actors, or for `SYSTEM/ACTOR` with a slash: data types of their states.
        ttl: `PATTERN=TIME` for keys (`*` any characters, `?` one), the first that fits: each update made at this node
            has the entry live for so long; then every node drops it. In the file also a table.
        ttl_wait_s: an expired entry is hidden at once, and removed when all nodes have told that nobody prolonged its
            life; one that is away is waited for so many seconds, or less while memory is short.
        durability: `PATTERN=MODE` for keys, likewise: `sync` (the default of every key), `interval(MS)` or `none`:
            whether updates are acknowledged from the disk or before they are there. In the file also a table.
        document_write: how many nodes have a change of a Yjs editor before the editor hears that it is saved: `local`
            (this one), `to(2)`, `majority` or `all`.
        document_mb_max: changes that would make a Yjs document larger are refused, in MiB.
        document_gc: false: Yjs documents keep deleted text, from which editors show earlier versions. The same on all
            nodes; they grow with all that was ever written.
        push_interval_ms: 0: updates go to all nodes at once. Else a node sends its neighbours at most one message in so
            many milliseconds, and they pass it on: the fewest bytes, later everywhere. The same on all nodes.
        drain_timeout_s: how long a shutdown waits for running jobs and calls, in seconds.
    """

    name: str = field(default_factory=_default_name)
    cluster: str = "crdtmesh"
    system: str = "default"
    data_dir: Path | None = None
    store: str | None = field(default=None, repr=False)
    store_password_file: Path | None = None
    store_claim: bool = False
    store_pool: str | None = None
    storage_key_file: Path | None = None
    bind: str = "127.0.0.1"
    advertise: str | None = None
    api_bind: str | None = None
    api_auth: ApiAuth = "token"
    api_rate_max: int = 0
    gossip_port: int = 7946
    link_port: int = 7947
    grpc_port: int = 9980
    http_port: int = 9001
    join_port: int = 7948
    socket: Path | None = None
    http_socket: Path | None = None
    user_function_host: str = "127.0.0.1"
    user_function_port: int = 8090
    protos: Path | None = None
    callback_allow: tuple[str, ...] = ()
    origin_allow: tuple[str, ...] = ()
    join: tuple[str, ...] = ()
    discovery: Discovery = "mdns"
    actors: str | None = None
    reload: bool = False
    identity_dir: Path | None = None
    authority: Path | None = None
    certificate: Path | None = None
    certificate_key: Path | None = None
    gossip_keys: Path | None = None
    gossip_label: str | None = None
    gossip_allow: tuple[str, ...] = ()
    insecure: bool = False
    log_level: LogLevel = "info"
    expected_nodes: int = 0
    votes: bool = True
    activations_max: int = 250_000
    memory_mb_max: int = 0
    types: tuple[str, ...] = ()
    ttl: tuple[str, ...] = ()
    ttl_wait_s: int = 86_400
    durability: tuple[str, ...] = ()
    document_write: str = "local"
    document_mb_max: int = DOCUMENT_MB_MAX
    document_gc: bool = True
    push_interval_ms: int = 0
    drain_timeout_s: float = 5.0
    api_loopback: bool = False

    def __post_init__(self) -> None:
        for key in ("name", "cluster", "system"):
            value = getattr(self, key)
            if not _NAME.fullmatch(value):
                raise ConfigError(
                    f"{key}: expected 1 to 128 letters, digits, dots or hyphens, got {value!r:.64}; "
                    f"set it by {how_to_set(key)}"
                )
        for key in ("bind", "advertise", "api_bind"):
            _check_address(key, getattr(self, key))
        if self.api_loopback and ipaddress.ip_address(self.api_address).is_unspecified:
            raise ConfigError(
                f"api_loopback: api_bind {self.api_address} includes loopback; name one address by "
                f"{how_to_set('api_bind')}"
            )
        for key, (least, most) in COUNTS.items():
            if not least <= getattr(self, key) <= most:
                raise ConfigError(
                    f"{key}: expected {least} to {most}, got {getattr(self, key)}; set it by {how_to_set(key)}"
                )
        if not 0 <= self.drain_timeout_s <= 600:
            raise ConfigError(f"drain_timeout_s: expected 0 to 600 seconds, got {self.drain_timeout_s}")
        _check_actors(self.actors, is_reloaded=self.reload)
        for address in self.join:
            split_address("join", address)
        for network in self.callback_allow:
            try:
                AllowedNetwork.parse(network)
            except ValueError:
                raise ConfigError(
                    f"callback_allow: expected NETWORK, NETWORK:PORT or NETWORK:FIRST-LAST, got {network!r:.64}; "
                    "for example 10.0.0.0/8:8090"
                ) from None
        for network in self.gossip_allow:
            _check_network("gossip_allow", network)
        for origin in self.origin_allow:
            if not _ORIGIN.fullmatch(origin):
                raise ConfigError(
                    f"origin_allow: expected the origin of a page as browsers send it, got {origin!r:.64}; for example "
                    "https://shop.example or http://localhost:5173"
                )
        _ = self.ttl_rules, self.durability_rules, self.type_rules, self.document_level, self.database
        _check_pool(self.store_pool)
        if self.discovery == "dns" and not 1 <= len(self.join) <= DNS_NAMES_MAX:
            raise ConfigError(
                f"discovery: dns needs 1 to {DNS_NAMES_MAX} names in join, got {len(self.join)}; "
                f"set them by {how_to_set('join')}"
            )

    def require_sockets(self) -> None:
        """Refuses paths that no Unix socket can have; commands that open none do with any data directory.

        Raises:
            ConfigError: names the setting.
        """
        for key, path in (("socket", self.socket_path), ("http_socket", self.http_socket_path)):
            size = len(os.fsencode(path))
            if size > SOCKET_PATH_SIZE_BYTES_MAX:
                raise ConfigError(
                    f"{key}: path of {size} bytes exceeds the system's {SOCKET_PATH_SIZE_BYTES_MAX}; "
                    f"set a shorter one by --{key.replace('_', '-')} or --data-dir"
                )

    @property
    def ttl_rules(self) -> tuple[tuple[str, int], ...]:
        """Pattern of keys, and milliseconds."""
        return tuple(_rule("ttl", rule, duration_ms) for rule in self.ttl)

    @property
    def durability_rules(self) -> tuple[tuple[str, int], ...]:
        """Pattern of keys, and how long they may wait for the disk; see `durability_ms`."""
        return tuple(_rule("durability", rule, durability_ms) for rule in self.durability)

    @property
    def document_level(self) -> Level:
        """How many nodes have a change of an editor before it is told as saved."""
        try:
            return parse_level(self.document_write)
        except LevelInvalid as error:
            raise ConfigError(f"document_write: {error}; set it by {how_to_set('document_write')}") from None

    @property
    def type_rules(self) -> tuple[tuple[str, str], ...]:
        """Pattern of actors, and the data type of their states."""
        return tuple(_rule("types", rule, built_in) for rule in self.types)

    @property
    def database(self) -> DatabaseUrl | None:
        """The database that `store` names; None for SQLite."""
        try:
            return None if self.store is None or self.store.lower() == "sqlite" else DatabaseUrl.parse(self.store)
        except ValueError as error:
            raise ConfigError(f"store: {error}; set it by {how_to_set('store')}") from None

    @property
    def data_path(self) -> Path:
        """The data directory in force."""
        if self.data_dir is not None:
            return self.data_dir
        return _users_folder("XDG_DATA_HOME", ".local/share", self.name, "--data-dir")

    @property
    def socket_path(self) -> Path:
        """The Unix socket in force."""
        return self.socket if self.socket is not None else self.data_path / "run" / "node.sock"

    @property
    def http_socket_path(self) -> Path:
        """The Unix socket of the HTTP endpoint in force."""
        return self.http_socket if self.http_socket is not None else self.data_path / "run" / "http.sock"

    @property
    def identity(self) -> IdentityFolder:
        """The folder of certificates and keys in force."""
        if self.identity_dir is not None:
            return IdentityFolder(self.identity_dir)
        return IdentityFolder(_users_folder("XDG_CONFIG_HOME", ".config", self.cluster, "--identity-dir"))

    @property
    def api_address(self) -> str:
        """The address of the gRPC and HTTP endpoints in force."""
        if self.api_bind is not None:
            return self.api_bind
        return self.bind if ipaddress.ip_address(self.bind).is_loopback else "127.0.0.1"

    def dump(self) -> dict[str, Any]:
        """The settings in force as plain values, defaults resolved; holds no secret."""
        values = {item.name: _plain(getattr(self, item.name)) for item in dataclasses.fields(self)}
        values.update(
            data_dir=str(self.data_path),
            store=self.store if self.database is None else self.database.text(),
            socket=str(self.socket_path),
            http_socket=str(self.http_socket_path),
            api_bind=self.api_address,
            identity_dir=str(self.identity.path),
        )
        return values


def how_to_set(key: str) -> str:
    """Names the flag and the variable of a setting, for error messages."""
    return f"--{key.replace('_', '-')} or {ENVIRONMENT_PREFIX}{key.upper()}"


def nearest(word: str, known: list[str]) -> str:
    """A clause that names the known word of which this is a slip, or all of them: a guess may mislead."""
    close = difflib.get_close_matches(word, known, n=1, cutoff=0.7)
    return f"did you mean {close[0]!r}?" if close else f"known: {', '.join(sorted(known))}"


def split_address(key: str, address: str) -> tuple[str, int]:
    """Splits `HOST:PORT` (or `[V6]:PORT`).

    Raises:
        ConfigError: the text has another form.
    """
    match = re.fullmatch(r"(?:\[(?P<v6>[0-9A-Fa-f:.]+)\]|(?P<host>[^:\[\]]+)):(?P<port>\d{1,5})", address)
    if match is None or not 0 < int(match["port"]) <= 65_535:
        example = "[fd00::10]:7946" if address.count(":") > 1 else "192.168.1.10:7946"
        if re.search(r"[;\s]", address):
            example = "192.168.1.10:7946, 192.168.1.11:7946"
        raise ConfigError(f"{key}: expected HOST:PORT, got {address!r:.64}; for example {example}")
    return match["v6"] or match["host"], int(match["port"])


def _rule(setting: str, rule: str, read: Callable[[str], V]) -> tuple[str, V]:
    """Takes `PATTERN=VALUE` apart, blanks around the sign aside; the last `=` counts, since keys may hold some."""
    pattern, _, value = rule.rpartition("=")
    if value[:1].isspace():
        pattern, value = pattern.rstrip(), value.strip()
    try:
        found = read(value)
    except ValueError as error:
        raise ConfigError(f"{setting}: {rule!r:.64}: {error}; set it by {how_to_set(setting)}") from None
    for inner in _VALUE_WITHIN.findall(pattern):
        with contextlib.suppress(ValueError):
            read(inner.strip())
            raise ConfigError(
                f"{setting}: {rule!r:.64}: several rules in one, which matches no key; put commas between them"
            )
    if not 0 < len(pattern) <= PATTERN_CHARS_MAX:
        raise ConfigError(
            f"{setting}: {rule!r:.64}: expected PATTERN=VALUE with a pattern of 1 to {PATTERN_CHARS_MAX} characters; "
            f"set it by {how_to_set(setting)}"
        )
    return pattern, found


def _check_address(key: str, value: str | None) -> None:
    if value is None:
        return
    try:
        ipaddress.ip_address(value)
    except ValueError:
        raise ConfigError(f"{key}: expected an IP address, got {value!r:.64}; set it by {how_to_set(key)}") from None


def _check_actors(actors: str | None, *, is_reloaded: bool) -> None:
    if actors is not None and not re.fullmatch(r"[A-Za-z_][\w.]*:[A-Za-z_]\w*", actors):
        raise ConfigError(f"actors: expected MODULE:SYSTEM, such as shops:system, got {actors!r:.64}")
    if is_reloaded and actors is None:
        raise ConfigError("reload: there are no actors to reload; add --actors MODULE:SYSTEM")


def _check_pool(pool: str | None) -> None:
    if pool is not None and len(pool) > 128:
        raise ConfigError(f"store_pool: expected at most 128 characters; set it by {how_to_set('store_pool')}")


def _check_network(key: str, value: str) -> None:
    try:
        ipaddress.ip_network(value)
    except ValueError as error:
        raise ConfigError(
            f"{key}: expected a network such as 10.0.0.0/8: {error}; set it by {how_to_set(key)}"
        ) from None


def _plain(value: Any) -> Any:
    if isinstance(value, tuple):
        return [_plain(item) for item in value]
    return str(value) if isinstance(value, Path) else value


def _users_folder(variable: str, usual: str, name: str, option: str) -> Path:
    """A folder of ours where the user has such ones.

    By the rules of XDG a variable counts that is absolute: a node that is started elsewhere would not find its data.
    Another one counts where something lies already.

    Raises:
        ConfigError: this user has no home directory.
    """
    base = Path(os.environ.get(variable, ""))
    found = base / "crdtmesh" / name
    if base.is_absolute() or (base.parts and found.exists()):
        return found
    return _home(option) / usual / "crdtmesh" / name


def _home(option: str) -> Path:
    """The home directory of this user, in which a folder is when an option does not name it.

    Raises:
        ConfigError: there is none, as in a container whose user has no account.
    """
    try:
        return Path.home()
    except RuntimeError:
        raise ConfigError(f"this user has no home directory; name a folder by {option}, or set HOME") from None
