"""Connecting to a node's gRPC endpoint: the forms of an address, the options of a channel, and how to wait for it."""

from __future__ import annotations

import _thread
import asyncio
import contextlib
import os
import random
import re
import ssl
import types
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import grpc
import grpc.aio

from crdtmesh.common.pem_files import openssl_path, pem
from crdtmesh.common.text_files import UnreadableText, decode, saved_path, saved_value
from crdtmesh.identity.names import SERVER_NAME
from crdtmesh.identity.tokens import token_in
from crdtmesh.sdk.errors import Forbidden, NotConnected, NotTrusted
from crdtmesh.sdk.transport.cancellation import kept_cancellation
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, cluster_pb2_grpc

SENT_BYTES_MAX: Final = 16 * 1024 * 1024  # the largest message that a node takes

# The largest entry that replication carries, 64 MiB, in the protobuf form, which is at most twice that.
_RECEIVED_BYTES_MAX: Final = 128 * 1024 * 1024

_OPTIONS: Final = (
    ("grpc.max_receive_message_length", _RECEIVED_BYTES_MAX),
    ("grpc.max_send_message_length", SENT_BYTES_MAX),
    # A node that went away without closing its connection is noticed after 15 s. Nodes allow a ping each 5 s.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # Each attempt is a new one: channels of one process would otherwise share a back-off of up to two minutes.
    ("grpc.use_local_subchannel_pool", 1),
    # The endpoint is on this machine or near; a web proxy from the environment is not meant for it.
    ("grpc.enable_http_proxy", 0),
)

_TLS: Final = "tls:"

_IN_NO_HEADER: Final = re.compile(r"[^!-~]")
"""gRPC says of a token with such a sign no more than that nobody answers."""


class _Process:
    """This process's standing with gRPC. Noted at each fork, since to ask for a process id costs a tenth of a call."""

    has_opened = False
    """It has opened a channel, or was forked from one that had."""
    is_cut_off = False
    """It was forked from one that had: it has none of gRPC's threads."""

    @classmethod
    def forked(cls) -> None:
        """This process is a new one."""
        cls.is_cut_off = cls.has_opened


os.register_at_fork(after_in_child=_Process.forked)

_NAME: Final = re.compile(r"(?![\d.]*$)[^:\[\]/\s]+")
"""Of a host: no IP address, and no path."""

_ADDRESS: Final = re.compile(r"(?:\[[0-9A-Fa-f:.]+\]|[^:\[\]/\s]+):\d{1,5}")


def target_of(address: str) -> str:
    """The gRPC target of `HOST:PORT`, `[V6]:PORT`, `tls:HOST:PORT`, `unix:PATH` or an absolute path.

    Raises:
        ValueError: the text has another form; TypeError: it is no text.
    """
    if not isinstance(address, str):
        raise TypeError(
            f"expected addresses such as '127.0.0.1:9980', each an argument of its own, got {address!r:.64}"
        )
    if address.startswith("/"):
        return f"unix:{address}"
    if address.startswith("unix:") and len(address) > 5:
        return address
    address = address.removeprefix(_TLS)
    if _ADDRESS.fullmatch(address) and int(address.rpartition(":")[2]) <= 65_535:
        return f"dns:///{address}"
    raise ValueError(f"expected HOST:PORT, tls:HOST:PORT or unix:PATH, got {address!r:.64}; for example 127.0.0.1:9980")


def has_others(addresses: Sequence[str]) -> bool:
    """Whether another node may answer at one of these addresses when one shuts down.

    A name may stand for several nodes, as that of a Service in Kubernetes does.
    """
    hosts = [each.removeprefix(_TLS).rpartition(":")[0] for each in addresses]
    return len(addresses) > 1 or any(_NAME.fullmatch(host) and host not in {"localhost", "unix"} for host in hosts)


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """Credentials of a client at an endpoint beyond this machine, and the authority that it trusts.

    Attributes:
        authority: file with the certificates of the authority that signs for the cluster, PEM.
        token: as `crdtmesh tokens issue` printed it; empty without one.
        certificate: file with the client's private key and certificate, PEM; None without one.
    """

    authority: Path
    token: str = ""
    certificate: Path | None = None

    def __repr__(self) -> str:
        shown = "..." if self.token else ""
        return f"Credentials(authority={self.authority}, token={shown!r}, certificate={self.certificate})"

    @classmethod
    def from_environment(cls) -> Credentials:
        """Reads `CRDTMESH_AUTHORITY`, `CRDTMESH_TOKEN` or `CRDTMESH_TOKEN_FILE`, and `CRDTMESH_CLIENT_CERTIFICATE`.

        Raises:
            NotTrusted: no authority is named, or the token's file can't be read.
        """
        authority, file, certificate = (
            saved_path(os.environ.get(f"CRDTMESH_{name}", ""))
            for name in ("AUTHORITY", "TOKEN_FILE", "CLIENT_CERTIFICATE")
        )
        token = token_in(saved_value(os.environ.get("CRDTMESH_TOKEN", "")))
        if not authority:
            raise NotTrusted("tls: needs CRDTMESH_AUTHORITY, the authority's certificate", outcome="not_applied")
        if file and not token:
            token = _token_in(Path(file))
        return cls(authority=Path(authority), token=token, certificate=Path(certificate) if certificate else None)

    def check(self) -> None:
        """Reads the files as TLS will; gRPC says of one that it can't use no more than that nobody answers.

        Raises:
            NotTrusted: names the file, or the token is none.
        """
        if _IN_NO_HEADER.search(self.token):
            message = "a token as crdtmesh tokens issue prints it expected, got one with blanks or other signs in it"
            raise NotTrusted(message, outcome="not_applied")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        _load(self.authority, context.load_verify_locations, "certificates")
        if self.certificate is not None:
            _load(
                self.certificate,
                # With a password, or OpenSSL asks for one at the terminal.
                lambda path: context.load_cert_chain(path, password=""),
                "a certificate and its private key, unencrypted,",
            )


def _secure_channel(address: str, credentials: Credentials) -> Any:
    credentials.check()
    own = None if credentials.certificate is None else pem(_read(credentials.certificate))
    secured = grpc.ssl_channel_credentials(pem(_read(credentials.authority)), own, own)
    if credentials.token:
        secured = grpc.composite_channel_credentials(secured, grpc.access_token_call_credentials(credentials.token))
    # Every node's certificate has this name, so any of them may be reached by any address.
    options = (*_OPTIONS, ("grpc.ssl_target_name_override", SERVER_NAME))
    return grpc.aio.secure_channel(target_of(address), secured, options=options)


def _load(path: Path, load: Callable[[Path], object], wanted: str) -> None:
    try:
        with openssl_path(path) as found:
            load(found)
    except UnreadableText as error:
        raise NotTrusted(str(error), outcome="not_applied") from None
    except ssl.SSLError as error:
        raise NotTrusted(f"{path}: {wanted} in PEM expected: {error}", outcome="not_applied") from None
    except OSError as error:
        raise _unreadable(path, error) from None


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise _unreadable(path, error) from None


def _token_in(path: Path) -> str:
    """The token in a file, which holds nothing else."""
    try:
        return token_in(decode(_read(path)))
    except UnreadableText as error:
        raise NotTrusted(f"{path}: a token expected: {error}", outcome="not_applied") from None


def _unreadable(path: Path, error: OSError) -> NotTrusted:
    return NotTrusted(f"{path} can't be read: {error.strerror}", outcome="not_applied")


def is_cut_off() -> bool:
    """Whether this process was forked from one that had a connection: it can have none."""
    return _Process.is_cut_off


def check_process() -> None:
    """Sees to it that this process can have a connection.

    Raises:
        NotConnected: it was forked too late for that, or has no threads.
    """
    # gRPC waits in a thread of its own. As a greenlet that stops all others, and so the whole process, for ever.
    if not isinstance(_thread.start_new_thread, types.BuiltinFunctionType):
        message = (
            "gevent or eventlet has made greenlets of this process's threads, and the client needs a real one; "
            "run gunicorn with --worker-class gthread"
        )
        raise NotConnected(message, outcome="not_applied")
    if is_cut_off():
        message = (
            "this process was forked from one that had a connection, which gRPC does not outlive; "
            "start processes by multiprocessing's method 'spawn', or connect first after the fork"
        )
        raise NotConnected(message, outcome="not_applied")


async def open_channel(address: str, *, timeout_s: float) -> Any:
    """A channel that is connected; the caller closes it.

    Args:
        address: as `target_of` takes it; for `tls:` see `Credentials.from_environment`.
        timeout_s: how long to wait, in seconds.

    Raises:
        NotConnected: nobody answers there; `NotTrusted` when waiting won't help.
        Forbidden: the node does not let this client in.
    """
    check_process()
    _Process.has_opened = True
    # Read when gRPC starts. Its handlers for forked processes fail beside its asyncio calls, and crash some of these
    # processes.
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "false")
    if address.startswith(_TLS):
        channel = _secure_channel(address, Credentials.from_environment())
    else:
        channel = grpc.aio.insecure_channel(target_of(address), options=_OPTIONS)
    try:
        async with asyncio.timeout(timeout_s):
            await _ready(channel, address)
            if address.startswith(_TLS):
                await _let_in(channel)
    except TimeoutError:
        await channel.close()
        raise NotConnected(f"no node answered at {address} in {timeout_s:g} s", outcome="not_applied") from None
    except BaseException:
        await channel.close()
        raise
    return channel


async def close_channel(channel: Any) -> None:
    """Closes a channel, and returns when gRPC has delivered the last events of its calls.

    A program may run one event loop after another. An event of gRPC for a closed loop ends as a traceback, printed by
    the next loop. Events come in order, so the end of one more call, which has no time and goes nowhere, comes last.
    """
    try:
        with contextlib.suppress(grpc.aio.AioRpcError), kept_cancellation():
            await cluster_pb2_grpc.ClusterStub(channel).Members(cluster_pb2.MembersRequest(), timeout=0)
    finally:
        await channel.close()


async def _let_in(channel: Any) -> None:
    """Asks whether this client may come in: TLS 1.3 is up before the server has judged the client."""
    error = await _refusal(channel)
    if error is None:
        return
    text = error.details() or str(error.code())
    if error.code() in (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED):
        raise Forbidden(text, outcome="not_applied")
    raise NotConnected(f"the node closes the connection: {text:.200}", outcome="not_applied")


async def _refusal(channel: Any) -> grpc.aio.AioRpcError | None:
    """How a request ends that every client may make; None when it is answered."""
    try:
        with kept_cancellation():
            await cluster_pb2_grpc.ClusterStub(channel).Members(cluster_pb2.MembersRequest())
    except grpc.aio.AioRpcError as error:
        return error
    return None


async def _ready(channel: Any, address: str) -> None:
    while (state := channel.get_state(try_to_connect=True)) is not grpc.ChannelConnectivity.READY:
        if state in (grpc.ChannelConnectivity.TRANSIENT_FAILURE, grpc.ChannelConnectivity.SHUTDOWN):
            # A request on a channel that failed ends at once, with the reason that the state lacks.
            error = await _refusal(channel)
            text = "" if error is None else error.details() or ""
            reason = _handshake_failure(text) if address.startswith(_TLS) else ""
            if reason:
                raise NotTrusted(f"{address}: {reason}", outcome="not_applied")
            raise NotConnected(_absence(address, text), outcome="not_applied")
        await channel.wait_for_state_change(state)


def _absence(address: str, text: str) -> str:
    """Why there is no node, as far as gRPC's words tell."""
    if "Failed parsing HTTP/2" in text:
        return f"what answers at {address} speaks no gRPC, which a node does at port 9980 or its --grpc-port"
    if text.endswith("Socket closed") and not address.startswith((_TLS, "/", "unix:")):
        return f"what answers at {address} closes the connection; a node with TLS is {_TLS}{address}"
    return f"no node answers at {address}"


def _handshake_failure(text: str) -> str:
    """Why two that reached each other have no TLS; empty when it was something else that failed."""
    if "CERTIFICATE_VERIFY_FAILED" in text:
        return "its certificate is not signed by the authority in CRDTMESH_AUTHORITY, or not good any more"
    if "WRONG_VERSION_NUMBER" in text:
        return "what listens there speaks no TLS; leave out tls:"
    return ""


class Backoff:
    """Delays between attempts: doubling from 50 ms to 2 s, each drawn between half of that and all of it."""

    __slots__ = ("_attempts",)

    FIRST_S: Final = 0.05
    LAST_S: Final = 2.0

    def __init__(self) -> None:
        self._attempts = 0

    def next_s(self) -> float:
        """The next delay, in seconds."""
        ceiling = min(self.FIRST_S * 2**self._attempts, self.LAST_S)
        self._attempts = min(self._attempts + 1, 16)
        return random.uniform(ceiling / 2, ceiling)  # noqa: S311 - spreads attempts, keeps no secret

    def reset(self) -> None:
        """Starts again with the shortest delay."""
        self._attempts = 0
