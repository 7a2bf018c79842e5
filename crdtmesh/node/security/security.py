"""Credentials of a running node: its certificate, the gossip keys and the cluster secret.

This module reloads changed files, except for the cluster secret, and warns before a certificate expires. It also writes
the certificates, keys and revocations that `trust` receives. `links.tls` and the gossip layer apply them on the wire.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import gossip
from crdtmesh.common.networks import address_failure
from crdtmesh.config.settings import NodeConfig, how_to_set
from crdtmesh.edge.access import Access
from crdtmesh.errors import MeshError, StartError
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import locked, read_secret, write_secret
from crdtmesh.identity.keys import encode_keys, read_keys, read_rotation
from crdtmesh.identity.names import Name
from crdtmesh.identity.revocations import RevocationList, gossip_key_hash
from crdtmesh.links.security import is_loopback
from crdtmesh.links.tls import TlsLinks
from crdtmesh.node.background import start_task
from crdtmesh.node.mesh_tag import cluster_hash
from crdtmesh.node.security.credential_files import (
    CredentialFiles,
    FileState,
    file_state,
    is_replaceable,
    read_cluster_secret,
    require_files,
)
from crdtmesh.node.security.endpoint_security import EndpointSecurity
from crdtmesh.node.security.expiry import (
    certificate_warnings,
    client_warnings,
    date_text,
    ends_soon,
    peer_warnings,
    token_warnings,
)
from crdtmesh.node.security.ticket_keys import TicketKeys
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability import logs
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import SecurityStatus
lazy from crdtmesh.identity.authority import Authority
lazy from crdtmesh.identity.certificates import Validity, load_all, validity
lazy from crdtmesh.identity.joining import JoinServer, issued_expiries_s, note_issued
lazy from crdtmesh.identity.renewal import grant, signing_request
lazy from crdtmesh.node.security.certificate_file import install_fallback, install_renewed

_LOG: Final = logging.getLogger(__name__)

# How often the credential files are checked for changes. Checking four files takes about 20 us.
WATCH_INTERVAL_S: Final = 2.0

_WARNING_INTERVAL_S: Final = 86_400


class NodeSecurity:
    """The credentials of a running node.

    Attributes:
        links: TLS settings of the peer links; None for plain TCP.
        keyring: the gossip keys; None for unencrypted gossip.
        secret: the cluster secret, or empty. It keys the hashes that outsiders must not be able to compute.
        certificate, validity: this node's certificate file and its dates; set only if there are TLS links.
        rotation: the key hash of the last rotation order that was carried out, or empty.
        renewal_obstacle: why automatic renewal fails. Empty before the first attempt, and None after a success.
        peer_expiries_s: the `announced_expiry_s` of each other node that has one.
        observers: called when the revocation list, the keyring, `rotation` or `is_isolated` has changed.

    Raises:
        ConfigError: the node would be exposed without certificate and keys.
        IdentityError: a file can't be used.
    """

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._warnings: list[str] = []
        self.links: TlsLinks | None = None
        self.keyring: gossip.Keyring | None = None
        self.secret = b""
        self.certificate = b""
        self.validity: Validity
        self.rotation = ""
        self.renewal_obstacle: str | None = "" if config.certificate_renewal else "certificate_renewal is false"
        self.peer_expiries_s: Mapping[str, int] = {}
        self.revocations = RevocationList(config.identity.revocations, config.cluster)
        self.observers: list[Callable[[], None]] = []
        self._authorities: list[Validity] = []
        self._enforced: object = None
        self._warned: object = None
        self._files = CredentialFiles(None, None, None, None, None)
        self._seen: dict[Path, FileState] = {}
        # Pending reloads. A file that can't be read stays here and is retried at the next check.
        self._unread: dict[str, Callable[[], None]] = {}
        self._watch: asyncio.Task[None] | None = None
        self._joining: JoinServer | None = None
        self._join_port = 0
        self._gossip_address: Callable[[], str] = str
        self._trust_changed: Callable[[], None] = lambda: None
        self._trusted = b""
        if not config.insecure:
            self._files = CredentialFiles.of(config)
            require_files(config, self._files)
        files = self._files
        self.endpoints = EndpointSecurity(
            config, authority=files.authority, certificate=files.certificate, revocations=self.revocations
        )
        self._warnings += self.endpoints.warnings
        self.access.ticket_keys = TicketKeys(config.identity.ticket_key, lambda: self.keyring)
        self.access.is_node_revoked = lambda: self.links is not None and self._is_banned()
        if config.insecure:
            if not is_loopback(config.bind):
                self._warnings.append(meaning := Condition.OPEN_TO_PEERS.says())
                logs.event(_LOG, logging.WARNING, "node.insecure", bind=config.bind, meaning=meaning)
            return
        if files.certificate is not None and files.authority is not None:
            self.links = TlsLinks(
                self.name,
                authority=files.authority,
                certificate=files.certificate,
                key=files.certificate_key,
                renewal=config.identity.renewal(config.name),
                bans=self.revocations.bans,
                may_be_outdated=True,
            )
            self._read_certificates()
            self.revocations.load()
        elif files.authority is not None:
            self._warnings.append(meaning := Condition.PLAIN_LINKS.says(name=config.name))
            logs.event(_LOG, logging.WARNING, "node.plain_links", meaning=meaning)
        if files.gossip_keys is not None:
            self.keyring = gossip.Keyring(read_keys(files.gossip_keys))
            self.rotation = read_rotation(files.gossip_keys)
        if files.cluster_secret is not None:
            self.secret = read_cluster_secret(files.cluster_secret)
        self._seen = self._state()

    @property
    def name(self) -> Name:
        """The name that this node's certificate has to prove."""
        return Name(self._config.cluster, "node", self._config.name)

    @property
    def expires_s(self) -> float | None:
        """When this node's certificate expires, in seconds since 1970; None without a certificate."""
        return None if self.links is None else self.validity.end_s

    @property
    def is_isolated(self) -> bool:
        """Whether peers would refuse this node, because its certificate is revoked or out of date."""
        return self.links is not None and (self._is_banned() or self._is_outdated(time.time()))

    @property
    def is_issuer(self) -> bool:
        """Whether this node renews certificates, which needs the CA's key."""
        return self._config.certificate_renewal and self._config.identity.authority_key.exists()

    @property
    def lacks_key(self) -> bool:
        """Whether the key of the newest rotation order has yet to be saved."""
        order = self.revocations.order
        return order is not None and order.key_hash != self.rotation

    def announced_expiry_s(self) -> int:
        """Returns when the certificate expires, if that is soon and it can't be renewed; otherwise 0."""
        end_s = int(self.expires_s or 0)
        return end_s if self.renewal_obstacle and ends_soon(end_s, now_s=time.time()) else 0

    def is_revoked(self, node: str) -> bool:
        """Returns whether the name of another node is revoked."""
        return node != self._config.name and self.revocations.is_revoked(Name(self._config.cluster, "node", node))

    @property
    def placement_key(self) -> bytes:
        """The key of the placement hash. Outsiders who lack it can't choose actor names that all land on one node."""
        return self.secret or cluster_hash(self._config.cluster).encode()

    def view(self) -> SecurityStatus:
        """Returns the security section of `status`."""
        has_links = self.links is not None
        return SecurityStatus(
            links_encrypted=has_links,
            gossip_encrypted=self.keyring is not None,
            certificate=self.name.uri if has_links else "",
            certificate_ends_s=int(self.expires_s or 0),
        )

    def warnings(self) -> list[str]:
        """Warnings for an operator."""
        return [*self._warnings, *self._credential_warnings(time.time())]

    async def start(
        self,
        gossip_address: Callable[[], str],
        is_member: Callable[[str], bool],
        *,
        trust_changed: Callable[[], None],
        host: str | None = None,
    ) -> None:
        """Starts watching the files, and opens the invitation port if the node has TLS links and the CA's key.

        Args:
            gossip_address: returns the current HOST:PORT that new nodes should contact.
            is_member: returns whether a name is in the membership table.
            trust_changed: called when the trusted CAs change, because open links were verified against the old CAs.
            host: the address to listen on, if it is not the setting `bind`.

        Raises:
            StartError: the port can't be bound.
        """
        config, self._trust_changed = self._config, trust_changed
        self._watch = start_task(self._watch_tickets() if config.insecure else self.watch(), name="identity")
        if self.links is None or not config.identity.authority_key.exists():
            return

        assert self._files.certificate is not None
        self._joining = JoinServer(
            config.identity,
            certificate=self._files.certificate,
            certificate_key=self._files.certificate_key,
            cluster=config.cluster,
            gossip=gossip_address,
            is_member=is_member,
            authority=self._files.authority,
            gossip_keys=self._files.gossip_keys,
        )
        try:
            self._join_port = await self._joining.start(host or config.bind, config.join_port)
        except OSError as error:
            raise StartError(
                f"join port {config.join_port} on {config.bind} is not available: {address_failure(error)}; "
                f"set another by {how_to_set('join_port')}"
            ) from None
        self._gossip_address = gossip_address

    async def rebind(self, host: str) -> None:
        """Moves the invitation port, if it is open, to another address.

        Raises:
            OSError: the address can't be bound.
        """
        if self._joining is not None:
            await self._joining.aclose()
            await self._joining.start(host, self._join_port)

    async def aclose(self) -> None:
        """Stops watching the files, and closes the invitation port."""
        if self._watch is not None:
            self._watch.cancel()
        if self._joining is not None:
            await self._joining.aclose()

    @property
    def listeners(self) -> list[str]:
        """The address of the invitation port for `status`, if that port is open."""
        return [f"join {self._gossip_address().rpartition(':')[0]}:{self._join_port}"] if self._join_port else []

    def counters(self) -> dict[str, int]:
        """Returns the counters since the start, under the names that `status` shows."""
        return {**self.access.counters(), **({} if self._joining is None else self._joining.counters())}

    @property
    def access(self) -> Access:
        """Access control of the endpoints."""
        return self.endpoints.access

    async def watch(self) -> None:
        """Reloads changed files and rechecks the access of open streams, until it is cancelled."""
        while True:
            self._log_warnings()
            await asyncio.sleep(WATCH_INTERVAL_S)
            self.refresh()
            self._read(logs_errors=False)
            self.enforce_revocations()
            self.access.recheck()

    async def _watch_tickets(self) -> None:
        """Ends the streams of expired tickets at an insecure node, which has no files to watch."""
        while True:
            await self.access.ticket_used.wait()
            await asyncio.sleep(WATCH_INTERVAL_S)
            self.access.recheck()

    def refresh(self) -> None:
        """Reloads the files if one of them has changed."""
        with contextlib.suppress(OSError):  # too many open files; the next check retries
            if self._state() != self._seen:
                self.reload()

    def enforce_revocations(self) -> None:
        """Closes the connections that the list bans, and stores the list. A failed write shows as a warning."""
        keys = () if self.keyring is None else self.keyring.keys
        current = self.revocations.records, keys, self.rotation, self.is_isolated
        if current != self._enforced:
            self._enforced = current
            self.access.recheck()
            for observer in self.observers:
                observer()
        with contextlib.suppress(IdentityError):
            self.revocations.store()

    def can_save_keys(self) -> bool:
        """Returns whether the file of gossip keys can be replaced."""
        return self._files.gossip_keys is not None and is_replaceable(self._files.gossip_keys)

    def rotate_to(self, key: bytes) -> None:
        """Replaces all gossip keys with the key of a rotation order.

        The old keys get no grace period, because whoever has one can read and change the keyring by Serf's queries.
        Nodes switch within a few round trips of each other, which failure detection tolerates as packet loss.
        A key that can't be saved is used anyway, because the peers have switched. The next exchange retries the write.
        """
        if self.keyring is None or self._files.gossip_keys is None:
            return
        try:
            with locked(self._files.gossip_keys):
                write_secret(self._files.gossip_keys, encode_keys([key], gossip_key_hash(key)), replaces=True)
        except IdentityError as error:
            logs.event(_LOG, logging.ERROR, "identity.keys_not_kept", reason=str(error))
        self.refresh()
        if self.lacks_key:
            _replace_keys(self.keyring, [key])
        self.enforce_revocations()

    def signing_request(self) -> bytes:
        """Returns the request to renew this node's certificate.

        Raises:
            IdentityError, OSError: the key can't be used, or a new certificate could not be saved.
        """
        path = self._files.certificate
        assert path is not None
        if not is_replaceable(path):
            raise IdentityError(f"the node can't write to {path.parent}")
        return signing_request((self._files.certificate_key or path).read_bytes(), self.name)

    def issue(self, request: bytes, holder: Name, presented: bytes, *, witness_s: float) -> bytes:
        """Renews a node's certificate with the CA's key; see `identity.renewal.grant`."""
        authority = Authority.load(self._trusted, read_secret(self._config.identity.authority_key))
        certificate = grant(authority, request, holder, presented, now_s=time.time(), witness_s=witness_s)
        with contextlib.suppress(IdentityError):  # a full disk here must not let other nodes' certificates expire
            note_issued(self._config.identity, holder, certificate)
        return certificate

    def install(self, certificate: bytes) -> None:
        """Atomically replaces this node's certificate with a renewed one; see `identity.renewal.accept`."""
        assert self._files.certificate is not None
        install_renewed(self._files.certificate, certificate, self._trusted, now_s=time.time())
        self.refresh()
        logs.event(_LOG, logging.INFO, "identity.renewed", until=date_text(self.validity.end_s))

    def fall_back(self) -> None:
        """Replaces an outdated certificate with a recent one that is valid; see `identity.renewal.fall_back`."""
        assert self._files.certificate is not None
        with contextlib.suppress(IdentityError, OSError):  # the node keeps warning that it is isolated
            install_fallback(self._files.certificate, self._trusted, now_s=time.time())
        self.refresh()

    def reload(self) -> None:
        """Reloads the files. An invalid file is logged and retried, and its old content stays in force until then."""
        self._seen = self._state()
        self._unread = {
            "certificates": self._reload_certificates,
            "revocations": self._reload_revocations,
            "gossip_keys": self._reload_keys,
            "tokens": self.endpoints.reload_tokens,
            "policies": self.endpoints.reload_policies,
            "endpoint_certificates": self._reload_endpoint_certificates,
        }
        self._read(logs_errors=True)

    def _read(self, *, logs_errors: bool) -> None:
        for what, read in list(self._unread.items()):
            try:
                read()
            except (MeshError, gossip.ConfigError, OSError) as error:
                if logs_errors:
                    logs.event(_LOG, logging.ERROR, "identity.not_reloaded", what=what, reason=str(error))
            else:
                del self._unread[what]
                logs.event(_LOG, logging.INFO, "identity.reloaded", what=what)

    def keys_changed(self) -> None:
        """Saves the gossip keys to their file after an operator has changed them with a Serf query."""
        if self.keyring is None or self._files.gossip_keys is None:
            return
        try:
            write_secret(self._files.gossip_keys, encode_keys(self.keyring.keys, self.rotation), replaces=True)
        except IdentityError as error:
            logs.event(_LOG, logging.ERROR, "identity.keys_not_kept", reason=str(error))
        else:
            # Only this file is marked as read, because another file may have changed since the last check.
            self._seen[self._files.gossip_keys] = file_state(self._files.gossip_keys)

    def _state(self) -> dict[Path, FileState]:
        """Returns a value that changes whenever one of the watched files changes."""
        paths = *self._files.watched(), self._config.identity.revocations, *self.endpoints.paths()
        return {path: file_state(path) for path in paths}

    def _reload_revocations(self) -> None:
        if self.links is not None:
            self.revocations.load()
            self.enforce_revocations()

    def _reload_certificates(self) -> None:
        if self.links is None:
            return
        before = self._trusted
        self.links.reload()
        self._read_certificates()
        if before != self._trusted:
            self._trust_changed()

    def _reload_endpoint_certificates(self) -> None:
        # Only the links check that the certificate is this node's, is trusted and has not expired.
        if "certificates" in self._unread:
            raise IdentityError("the endpoints keep their certificate, because the new files were rejected")
        self.endpoints.reload_certificates()

    def _reload_keys(self) -> None:
        keyring, path = self.keyring, self._files.gossip_keys
        if keyring is None or path is None:
            return
        keys = read_keys(path)
        self.rotation = read_rotation(path)
        _replace_keys(keyring, keys)

    def _read_certificates(self) -> None:

        assert self._files.certificate is not None
        assert self._files.authority is not None
        self.certificate = self._files.certificate.read_bytes()
        self.validity = min(map(validity, load_all(self.certificate)), key=lambda each: each.end_s)
        self._trusted = self._files.authority.read_bytes()
        self._authorities = [validity(each) for each in load_all(self._trusted)]
        self.revocations.trust(self._trusted)

    def _is_banned(self) -> bool:
        return self.revocations.bans(self.name, self.certificate)

    def _is_outdated(self, now_s: float) -> bool:
        return not self.validity.covers(now_s) or not any(each.covers(now_s) for each in self._authorities)

    def _credential_warnings(self, now_s: float) -> Iterator[str]:
        yield from token_warnings(self.endpoints.tokens(), now_s=now_s)
        with contextlib.suppress(OSError):
            if self._config.identity.issued.exists():  # only on the machine with the CA's key
                issued = issued_expiries_s(self._config.identity)
                yield from client_warnings(issued, self.revocations.is_revoked, now_s=now_s)
        if self.links is None:
            return
        remedy = self._config.identity.renewal(self._config.name)
        if self._is_banned():
            yield Condition.REVOKED.says(remedy=remedy)
        if not self.revocations.is_stored:
            yield Condition.REVOCATIONS_NOT_STORED.says(path=self._config.identity.revocations)
        elif self.lacks_key and self._files.gossip_keys is not None:
            yield Condition.ROTATION_UNFINISHED.says(path=self._files.gossip_keys)
        start_s = max(self.validity.start_s, min(each.start_s for each in self._authorities))
        if now_s < start_s:
            yield Condition.CERTIFICATE_NOT_BEGUN.says(at=date_text(start_s), now=date_text(now_s), remedy=remedy)
        if now_s >= self.validity.end_s:
            yield Condition.ISOLATED.says(at=date_text(self.validity.end_s), now=date_text(now_s), remedy=remedy)
        elif self.renewal_obstacle is not None:
            if self.renewal_obstacle:
                remedy = f"it can't be renewed automatically ({self.renewal_obstacle}); fix that, or run {remedy}"
            yield from certificate_warnings("this node's", self.validity.end_s, remedy, now_s=now_s)
        end_s = min(each.end_s for each in self._authorities)
        yield from certificate_warnings("the authority's", end_s, "see docs/operations/security.md", now_s=now_s)
        yield from peer_warnings(self.peer_expiries_s)

    def _log_warnings(self) -> None:
        """Logs the warnings about credentials when they or their cause appear, and then once a day."""
        now_s = time.time()
        warnings = list(self._credential_warnings(now_s))
        causes = self.is_isolated, self.renewal_obstacle, self.peer_expiries_s
        current = now_s // _WARNING_INTERVAL_S, len(warnings), causes
        if current != self._warned:
            self._warned = current
            for meaning in warnings:
                logs.event(_LOG, logging.WARNING, "identity.needs_attention", meaning=meaning)


def _replace_keys(keyring: gossip.Keyring, keys: Sequence[bytes]) -> None:
    # Remove old keys first, because the keyring holds only sixteen. The primary key stays until it is replaced.
    for key in keyring.keys[1:]:
        if key not in keys:
            keyring.remove(key)
    for key in keys:
        keyring.install(key)
    keyring.use(keys[0])
    for key in keyring.keys[1:]:
        if key not in keys:
            keyring.remove(key)
