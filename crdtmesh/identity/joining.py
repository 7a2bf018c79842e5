"""Enrolment: a new machine gets its identity from the node that holds the authority's key.

The server presents its certificate and the authority's. Before the new machine sends anything, it checks the authority
against the fingerprint in its token, and the server's certificate against the authority. It then sends its signing
request with the secret, and receives its certificate, the gossip keys and the cluster secret. Private keys are never
sent.

    server   {authority}                              PEM
    client   {id, secret, name, request}              hexadecimal, hexadecimal, text, PEM
    server   {certificate, authority, gossip_keys, cluster_secret, cluster, gossip, revocations}   or {error}

Each message is a four-byte length followed by JSON. The port responds only while an invitation is open.
"""

import asyncio
import contextlib
import datetime as dt
import json
import logging
import socket
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from crdtmesh.common.networks import listening
from crdtmesh.common.pem_files import load_files, pem
from crdtmesh.common.text_files import decode
from crdtmesh.identity.authority import Authority, Request, expiry, fingerprint, node_behind
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import FILE_SIZE_BYTES_MAX, IdentityFolder, append_line, read_secret
from crdtmesh.identity.invitations import InvitationBook, Refused, Token
from crdtmesh.identity.names import Name, parse
from crdtmesh.identity.revocations import RevocationList, SignedRevocation, encode_records, parse_records
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger("crdtmesh.identity")

# Many times the size of the largest message, which has certificates and sixteen keys.
MESSAGE_SIZE_BYTES_MAX: Final = 64 * 1024
# The server's last message also has the revocation list.
_GRANT_SIZE_BYTES_MAX: Final = MESSAGE_SIZE_BYTES_MAX + FILE_SIZE_BYTES_MAX
EXCHANGE_TIMEOUT_S: Final = 10.0
# Concurrent enrolments. Few are needed, because each takes at most ten seconds and is started by hand.
CONNECTIONS_MAX: Final = 8
# This many failures within ten minutes suggest an attack. All requests are refused until the oldest has expired.
FAILURES_MAX: Final = 20
FAILURES_WINDOW_S: Final = 600.0
_LOGS_PER_S: Final = 1.0
ACCEPT_PAUSE_S: Final = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Granted:
    """The identity that a new machine gets.

    Attributes:
        certificate, authority: in PEM.
        gossip_keys, cluster_secret: contents of the files of these names.
        gossip: HOST:PORT of a member to contact.
        local_host: the new machine's address in this exchange.
        inviter: name of the node that responded, from its certificate.
        revocations: the revocation list.
    """

    certificate: bytes
    authority: bytes
    gossip_keys: bytes
    cluster_secret: bytes
    cluster: str
    gossip: str
    local_host: str
    inviter: str
    revocations: tuple[SignedRevocation, ...] = ()


class JoinServer:
    """Redeems invitations, on the node that holds the authority's key.

    Args:
        folder: the node's identity folder.
        certificate: the file with this node's certificate.
        certificate_key: the file with its private key, unless the key is in the certificate's file.
        cluster: the cluster for which certificates are issued.
        gossip: returns the current HOST:PORT that new nodes should contact.
        is_member: whether a name is in the membership table.
        authority, gossip_keys: the files that this node uses, if they are not those of `folder`.
    """

    def __init__(
        self,
        folder: IdentityFolder,
        *,
        certificate: Path,
        certificate_key: Path | None,
        cluster: str,
        gossip: Callable[[], str],
        is_member: Callable[[str], bool],
        authority: Path | None = None,
        gossip_keys: Path | None = None,
    ) -> None:
        self.redeemed = 0
        self.refused = 0
        self._folder = folder
        self._files = certificate, certificate_key
        self._authority_file = authority or folder.authority
        self._gossip_keys_file = gossip_keys or folder.gossip_keys
        self._cluster = cluster
        self._gossip = gossip
        self._is_member = is_member
        self._book = InvitationBook(folder.invitations)
        self._failures: list[float] = []
        self._listener: socket.socket | None = None
        self._accepting: asyncio.Task[None] | None = None
        self._open: set[asyncio.Task[None]] = set()
        self._log_limit = logs.RateLimit(_LOGS_PER_S)

    async def start(self, host: str, port: int) -> int:
        """Starts listening, and returns the port.

        Raises:
            OSError: the address cannot be bound.
        """
        self._listener = listening(host, port)
        self._listener.setblocking(False)
        self._accepting = asyncio.create_task(self._accept(self._listener), name="invitations")
        return int(self._listener.getsockname()[1])

    async def aclose(self) -> None:
        """Stops the server, and aborts the exchanges in progress."""
        if self._listener is None or self._accepting is None:
            return
        tasks = {self._accepting, *self._open}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._listener.close()

    def counters(self) -> dict[str, int]:
        """Counts since the start, under the names that status shows."""
        return {"invitation.redeemed": self.redeemed, "invitation.refused": self.refused}

    async def _accept(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, address = await loop.sock_accept(listener)
            except OSError as error:  # for example, too many open files
                self._log_refusal("?", repr(error))
                await asyncio.sleep(ACCEPT_PAUSE_S)
                continue
            task = asyncio.create_task(self._serve(connection, str(address[0])), name="invitation")
            self._open.add(task)
            task.add_done_callback(self._open.discard)

    async def _serve(self, connection: socket.socket, host: str) -> None:
        closed = self._closed_because()
        if closed:
            self._log_refusal(host, closed)
            connection.close()
            return  # closed without a TLS handshake
        try:
            async with asyncio.timeout(EXCHANGE_TIMEOUT_S):
                reader, writer = await self._shake_hands(connection)
                with contextlib.closing(writer):
                    await self._exchange(reader, writer, host)
        except (OSError, TimeoutError, EOFError, IdentityError) as error:
            self._refuse(host, repr(error))

    async def _shake_hands(self, connection: socket.socket) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Starts TLS directly on the socket. Upgrading a plain stream could lose a ClientHello that it already read."""
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader(limit=MESSAGE_SIZE_BYTES_MAX)
        protocol = asyncio.StreamReaderProtocol(reader)
        transport, _ = await loop.connect_accepted_socket(lambda: protocol, connection, ssl=self._context())
        return reader, asyncio.StreamWriter(transport, protocol, reader, loop)

    def _closed_because(self) -> str:
        """Returns why requests are currently refused, or an empty string if they are served."""
        since_s = time.monotonic() - FAILURES_WINDOW_S
        self._failures = [failed_s for failed_s in self._failures if failed_s > since_s]
        if len(self._open) > CONNECTIONS_MAX:
            return "too many at once"
        if len(self._failures) >= FAILURES_MAX:
            return "too many were refused lately"
        return "" if self._book.has_open(time.time()) else "no invitation is open: used up, or its time is over"

    def _context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.num_tickets = 0
        load_files(context, *self._files)
        return context

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str) -> None:
        await _send(writer, {"authority": self._authority().certificate.decode()})
        asked = await _receive(reader)
        try:
            answer = self._grant(asked)
        except Refused as refused:
            self._refuse(host, str(refused))
            answer = {"error": "refused"}
        else:
            self.redeemed += 1
        await _send(writer, answer)

    def _authority(self) -> Authority:
        return Authority.load(self._authority_file.read_bytes(), read_secret(self._folder.authority_key))

    def _grant(self, asked: dict[str, Any]) -> dict[str, str]:
        number, secret, name, request = (asked.get(key) for key in ("id", "secret", "name", "request"))
        if not all(isinstance(value, str) for value in (number, secret, name, request)):
            raise Refused("a message of another form")
        holder = Name(self._cluster, "node", str(name))
        if parse(holder.uri) != holder:
            raise Refused("a name that is none")
        try:
            shown = bytes.fromhex(str(secret))
        except ValueError:
            raise Refused("a secret that is none") from None
        authority = self._authority()
        now = dt.datetime.now(dt.UTC)
        # Sign and read the files first, so that an invalid request or an unreadable file does not use up the invitation
        # and the name. The response is sent only after the use is on disk.
        certificate = authority.sign(str(request).encode(), holder, now=now)
        granted = {
            "certificate": certificate.decode(),
            "authority": pem(self._authority_file.read_bytes()).decode(),
            "gossip_keys": decode(read_secret(self._gossip_keys_file)),
            "cluster_secret": decode(read_secret(self._folder.cluster_secret)),
            "cluster": self._cluster,
            "gossip": self._gossip(),
        }
        revocations = RevocationList(self._folder.revocations, self._cluster, granted["authority"].encode())
        revocations.load()
        was_revoked = revocations.record_of(holder) is not None
        is_taken = was_revoked or self._is_member(holder.name) or holder.uri in issued_names(self._folder)
        self._book.redeem(str(number), shown, holder.name, is_taken=is_taken, now_s=now.timestamp())
        note_issued(self._folder, holder, certificate)
        revocations.readmit(authority, holder, certificate)
        revocations.store()
        granted["revocations"] = encode_records(revocations.records)
        logs.event(_LOG, logging.INFO, "identity.invitation_redeemed", name=holder.name, invitation=str(number)[:16])
        return granted

    def _refuse(self, host: str, reason: str) -> None:
        self.refused += 1
        self._failures.append(time.monotonic())
        self._log_refusal(host, reason)

    def _log_refusal(self, host: str, reason: str) -> None:
        if self._log_limit():
            logs.event(_LOG, logging.WARNING, "identity.invitation_refused", host=host, reason=reason[:200])


class _Declined(Exception):
    """The right node has refused the token, so its other addresses would do the same."""


async def redeem(token: Token, name: str, request: Request) -> Granted:
    """Redeems a token for an identity at the node that issued it, trying its addresses in turn.

    Args:
        token: the invitation's token.
        request: the new node's key and signing request. The private key is not sent.

    Raises:
        IdentityError: the server does not respond, does not match the token, or refuses.
    """
    failures = []
    for address in (token.address, *token.aliases):
        try:
            granted = await _redeem_at(replace(token, address=address), name, request)
        except _Declined as refused:
            raise IdentityError(str(refused)) from None
        except IdentityError as error:
            failures.append(str(error))
            continue
        if address == token.address:
            return granted
        return replace(granted, gossip=f"{address.rpartition(':')[0]}:{granted.gossip.rpartition(':')[2]}")
    raise IdentityError("\n".join(failures))


async def _redeem_at(token: Token, name: str, request: Request) -> Granted:
    host, _, port = token.address.rpartition(":")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    # `_check_server` verifies the server against the token instead, before anything is sent.
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        async with asyncio.timeout(EXCHANGE_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(
                host.strip("[]"), int(port), ssl=context, limit=MESSAGE_SIZE_BYTES_MAX
            )
            try:
                return await _ask(reader, writer, token, name, request)
            finally:
                writer.transport.abort()
    except (OSError, TimeoutError, EOFError, ValueError) as error:
        raise IdentityError(
            f"{token.address} does not answer ({str(error) or type(error).__name__}); is the node that invited "
            "running, the address in reach, and the invitation still open? Its log says why it refuses"
        ) from None


async def _ask(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, token: Token, name: str, request: Request
) -> Granted:
    authority = _text(await _receive(reader), "authority")
    tls = writer.get_extra_info("ssl_object")
    inviter = _check_server(tls.getpeercert(binary_form=True) or b"", authority, token)
    await _send(
        writer,
        {"id": token.id, "secret": token.secret, "name": name, "request": request.signing_request.decode()},
    )
    answer = await _receive(reader, _GRANT_SIZE_BYTES_MAX)
    if "error" in answer:
        raise _Declined(
            f"the node at {token.address} refuses; its log says why: the token is used up or too old, or the name "
            f"{name!r:.64} is taken"
        )
    return Granted(
        certificate=_text(answer, "certificate"),
        authority=_text(answer, "authority"),
        gossip_keys=_text(answer, "gossip_keys"),
        cluster_secret=_text(answer, "cluster_secret"),
        cluster=_text(answer, "cluster").decode(),
        gossip=_text(answer, "gossip").decode(),
        local_host=str(writer.get_extra_info("sockname")[0]),
        inviter=inviter,
        revocations=parse_records(str(answer.get("revocations", ""))),
    )


def _check_server(certificate: bytes, authority: bytes, token: Token) -> str:
    """Verifies a server against the token's fingerprint, and returns its node name."""
    if fingerprint(authority) != token.fingerprint:
        raise IdentityError(f"the server at {token.address} is not of the authority that the token names")
    server = node_behind(certificate, authority, now=dt.datetime.now(dt.UTC))
    if server.cluster != token.cluster:
        raise IdentityError(
            f"the server at {token.address} is of cluster {server.cluster!r}, not {token.cluster!r:.64}"
        )
    return server.name


def note_issued(folder: IdentityFolder, holder: Name, certificate: bytes) -> None:
    """Adds a line to the list of certificates that were issued on this machine.

    Raises:
        IdentityError: the list can't be written.
    """
    entry = {
        "name": holder.uri,
        "issued": dt.datetime.now(dt.UTC).isoformat(timespec="seconds"),
        "expires": expiry(certificate).isoformat(),
        "fingerprint": fingerprint(certificate),
    }
    append_line(folder.issued, json.dumps(entry))


def issued_names(folder: IdentityFolder) -> frozenset[str]:
    """The SPIFFE URIs for which certificates were issued here."""
    return frozenset(issued_expiries_s(folder))


def issued_expiries_s(folder: IdentityFolder) -> dict[str, int]:
    """Returns when the latest certificate that was issued here for each SPIFFE URI expires; 0 if that is unknown."""
    if not folder.issued.exists():
        return {}
    expiries_s = {}
    for line in folder.issued.read_bytes().splitlines():
        with contextlib.suppress(ValueError, KeyError, TypeError):
            entry = json.loads(line)
            expiries_s[entry["name"]] = 0
            expiries_s[entry["name"]] = int(dt.datetime.fromisoformat(entry["expires"]).timestamp())
    return expiries_s


def _text(message: dict[str, Any], key: str) -> bytes:
    value = message.get(key)
    if not isinstance(value, str):
        raise IdentityError("the server answers in another form; is it of another version?")
    return value.encode()


async def _send(writer: asyncio.StreamWriter, message: dict[str, str]) -> None:
    body = json.dumps(message).encode()
    writer.write(len(body).to_bytes(4) + body)
    await writer.drain()


async def _receive(reader: asyncio.StreamReader, size_bytes_max: int = MESSAGE_SIZE_BYTES_MAX) -> dict[str, Any]:
    size = int.from_bytes(await reader.readexactly(4))
    if size > size_bytes_max:
        raise IdentityError(f"a message of at most {size_bytes_max} bytes expected, got {size}")
    try:
        message = json.loads(await reader.readexactly(size))
    except ValueError, RecursionError:
        raise IdentityError("a message in JSON expected") from None
    if not isinstance(message, dict):
        raise IdentityError("a message of another form")
    return message
