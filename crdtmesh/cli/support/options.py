"""Options that several commands share."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from types import NoneType
from typing import Any, Final, Literal, TypeVar, get_args, get_origin, get_type_hints

import click

from crdtmesh.cli.main import OUTPUT
from crdtmesh.config.settings import NodeConfig
from crdtmesh.config.sources import load, settings_file

F = TypeVar("F", bound=Callable[..., Any])


class _DataFolder(click.Path):
    """Refuses an empty text: `--data-dir "$DATA"` without that variable would put the state into the current folder."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if value == "":
            from crdtmesh.persistence.store_files import DATABASE_NAME

            if not Path(DATABASE_NAME).exists():  # existing state there stays in use
                self.fail("a folder expected, got an empty text; is a variable not set?", param, ctx)
        return super().convert(value, param, ctx)


_SETTINGS: Final[Mapping[str, str]] = {
    "name": "This node's name, unique in the cluster. Default: the host's name.",
    "cluster": "The cluster to belong to; others are ignored.",
    "data_dir": "Where state is kept. Default: ~/.local/share/crdtmesh/NAME.",
    "store": "A database in place of SQLite: postgresql://USER@HOST/NAME or mariadb://USER@HOST/NAME. Default: sqlite.",
    "store_password_file": "A file with the database's password. Default: the variable CRDTMESH_STORE_PASSWORD.",
    "store_claim": "For pods with random names: take over a store that no running node holds, with its node's name.",
    "store_pool": "Claim only stores of this pool. Default: --system.",
    "storage_key_file": "Encrypt the store with the first key of this file; see crdtmesh keys generate --storage.",
    "system": "The actor system used when none is named.",
    "bind": "Address of gossip and peer links.",
    "advertise": "Address for others, when --bind is 0.0.0.0 or ::. Default: guessed.",
    "api_bind": "Address of the gRPC and HTTP endpoints. Default: --bind if loopback, else 127.0.0.1.",
    "api_loopback": "Also serve both endpoints on 127.0.0.1, without TLS or a token, beside another --api-bind.",
    "api_auth": "What clients show when --api-bind is beyond loopback.",
    "api_rate_max": "Requests and calls a second of one client beyond this machine, 0 for any number.",
    "gossip_port": "UDP and TCP; 0 takes a free one.",
    "link_port": "TCP; 0 takes a free one.",
    "grpc_port": "TCP; 0 takes a free one.",
    "socket": "Unix socket of the gRPC endpoint. Default: DATA_DIR/run/node.sock.",
    "http_port": "TCP of Spawn's HTTP protocol; 0 takes a free one.",
    "join_port": "TCP of invitations, where the authority's key is; 0 takes a free one.",
    "http_socket": "Unix socket of the HTTP endpoint. Default: DATA_DIR/run/http.sock.",
    "user_function_host": "Where actors that were registered by HTTP are called.",
    "user_function_port": "The port there.",
    "protos": "Folder of .proto files whose services call actors, by gRPC and by HTTP with JSON.",
    "callback_allow": "Where they may be called beside loopback, such as 10.0.0.0/8:8090-8099; may be repeated.",
    "origin_allow": "Web pages that may call those services with a ticket, such as https://shop.example; "
    "may be repeated.",
    "join": "Gossip address of a member; may be repeated.",
    "discovery": "How to find others.",
    "actors": "A Python actor system to host in a child process.",
    "reload": "Follow the files of --actors below this folder: a changed one brings new actors, without a failed call.",
    "identity_dir": "Where certificates and keys are. Default: ~/.config/crdtmesh/CLUSTER.",
    "authority": "Certificates of who signs for this cluster, PEM. Default: IDENTITY_DIR/authority.pem.",
    "certificate": "This node's certificate, PEM. Default: IDENTITY_DIR/nodes/NAME.pem.",
    "certificate_key": "Its private key, PEM. Default: in the certificate's file.",
    "gossip_keys": "Keys that seal gossip, base64, one a line. Default: IDENTITY_DIR/gossip.keys.",
    "gossip_label": "Bound into sealed gossip. Default: the cluster's name; empty among Serf's own agents.",
    "gossip_allow": "Where members may be, such as 10.0.0.0/8; others are not believed. May be repeated.",
    "votes": "Count in majorities; false for a node that is often away.",
    "insecure": "Accept unencrypted, unauthenticated peers beyond loopback.",
    "expected_nodes": "Size of the finished cluster: a majority needs more than half of it, however few are known.",
    "activations_max": "Actors in memory at once; beyond, idle ones give way, else calls are refused.",
    "memory_mb_max": "Memory of the node's process above which idle actors give up theirs. "
    "Default: 0, half of what there is.",
    "ttl": "Each update of such a key (* any text, ? a character) lives so long: 'session/*=30m'; may be repeated.",
    "ttl_wait_s": "Expired entries are hidden; nodes that are away hold their removal back for so long.",
    "document_write": "Nodes that have a Yjs editor's change before it is told as saved: to(2), majority, all.",
    "document_mb_max": "Changes that would make a Yjs document larger are refused; at most 64.",
    "document_gc": "False: Yjs documents keep deleted text, for editors that show earlier versions. On all nodes.",
    "types": "Such an actor (* any text, ? a character) has this state: 'stock-*=PNCounter'; may be repeated.",
    "durability": "Updates of such a key wait for the disk (sync), may come interval(100) ms before it, "
    "or any time (none).",
    "push_interval_ms": "Pass updates on from node to node, at most this often: the fewest bytes. "
    "Default: 0, to all at once.",
    "drain_timeout_s": "How long a shutdown waits for running jobs and calls, in seconds.",
    "log_level": "How much is logged.",
}
"""Help texts of the settings. A default that is a plain value stands in `NodeConfig` alone."""

_METAVARS: Final[Mapping[str, str]] = {
    **dict.fromkeys(("bind", "advertise", "api_bind"), "IP"),
    **dict.fromkeys(("api_rate_max", "expected_nodes", "activations_max"), "N"),
    "store": "URL",
    "store_pool": "NAME",
    "user_function_host": "HOST",
    "callback_allow": "NETWORK:PORT",
    "origin_allow": "ORIGIN",
    "join": "HOST:PORT",
    "actors": "MODULE:SYSTEM",
    "gossip_label": "TEXT",
    "gossip_allow": "NETWORK",
    "votes": "true|false",
    "memory_mb_max": "MB",
    "ttl": "PATTERN=TIME",
    "ttl_wait_s": "S",
    "document_write": "LEVEL",
    "document_mb_max": "MIB",
    "types": "PATTERN=TYPE",
    "durability": "PATTERN=MODE",
    "push_interval_ms": "MS",
}


def _option(setting: str) -> Callable[[F], F]:
    """The option of a setting, made from its field in `NodeConfig`."""
    field, hint = NodeConfig.__dataclass_fields__[setting], _HINTS[setting]
    kinds = [kind for kind in get_args(hint) or (hint,) if kind is not NoneType]
    settings: dict[str, Any] = {"help": _SETTINGS[setting], "metavar": _METAVARS.get(setting)}
    if hint is bool and not field.default:
        settings.update(is_flag=True, default=None)
    elif get_origin(hint) is tuple:
        settings.update(multiple=True)
    elif get_origin(hint) is Literal:
        settings.update(type=click.Choice(kinds, case_sensitive=False))
    elif kinds == [Path]:
        settings.update(type=(_DataFolder if setting == "data_dir" else click.Path)(path_type=Path))
    else:
        settings.update(type=kinds[0])
    if (
        isinstance(field.default, str | int | float)
        and field.default is not False
        and "Default" not in settings["help"]
    ):
        default = (
            str(field.default).lower() if hint is bool else f"{field.default:g}" if hint is float else field.default
        )
        settings["help"] += f" Default: {default}."
    return click.option(f"--{setting.replace('_', '-')}", **settings)


_HINTS: Final = get_type_hints(NodeConfig)
file_option: Final = click.option("--config", "file", type=click.Path(path_type=Path), help="A TOML file.")


def _remember_output(ctx: click.Context, _: click.Parameter, value: str) -> str:
    ctx.meta[OUTPUT] = value
    return value


format_option = click.option(
    "--format",
    "output",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    is_eager=True,
    callback=_remember_output,
    help="How to print.",
)


def config_options(function: F) -> F:
    """Adds the options of a node's settings to a command."""
    return _with_options(function, *_SETTINGS)


def directory_options(function: F) -> F:
    """Adds the options that select a node's store."""
    store = ("store", "store_password_file", "store_claim", "store_pool", "storage_key_file")
    return _with_options(function, "name", "cluster", "data_dir", *store)


def _with_options(function: F, *settings: str) -> F:
    for setting in reversed(settings):
        function = _option(setting)(function)
    return file_option(function)


def load_config(options: Mapping[str, Any]) -> NodeConfig:
    """Merges file, environment and the given flags.

    Raises:
        ConfigError: a setting can't be used.
    """
    flags = dict(options)
    return load(file=flags.pop("file", None) or settings_file(), environment=os.environ, flags=flags)
