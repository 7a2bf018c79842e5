"""A node's part in serving an application's page. Every node manages sign-ins, and one with `www` also listens."""

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Protocol

from crdtmesh.common.bind_targets import BindTarget
from crdtmesh.common.networks import LOOPBACK, is_loopback_url, joined, origin_in
from crdtmesh.config.settings import NodeConfig
from crdtmesh.edge.contracts.reloading import INTERVAL_S, FilesState, settled, state_of
from crdtmesh.edge.pages.calls import PageCalls, Reply
from crdtmesh.edge.pages.files import Folder, Release
from crdtmesh.edge.pages.listener import PageListener
from crdtmesh.edge.pages.sign_ins import SignIn, SignIns
from crdtmesh.edge.pages.sockets import PageSockets
from crdtmesh.edge.pages.urls import known_urls, publish_url
from crdtmesh.edge.spawn_api import SpawnApi
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.errors import ConfigError, StartError
from crdtmesh.identity.keys import key_id
from crdtmesh.identity.tokens import TokenEntry
from crdtmesh.node.background import start_task
from crdtmesh.node.members.own_address import OwnAddress, guess_address
from crdtmesh.node.security.revoked_tokens import RevokedTokens
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability import logs
from crdtmesh.persistence.node_files import NodeFiles
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import Member
lazy from crdtmesh.sdk.entries import json_values

_LOG: Final = logging.getLogger(__name__)

_ALL_ADDRESSES: Final = "0.0.0.0"  # noqa: S104 - only after the owner has chosen a certificate or plain HTTP
_HELLO_REUSED_S: Final = 0.25  # hundreds of sockets ask for it, and it visits every member
_SKIPPED_SHOWN_MAX: Final = 20
_SUPERSEDED_S: Final = 10.0  # each check reads all grants, and only a restore depends on it


class PageNode(Protocol):
    """What pages learn about their node."""

    config: NodeConfig

    @property
    def is_ready(self) -> bool:
        """Whether the node is ready for calls."""

    @property
    def has_majority(self) -> bool:
        """Whether enough voters can confirm writes."""

    def members(self) -> Sequence[Member]:
        """The membership table, this node and the absent members included."""


def sign_ins_of(engine: Engine, files: NodeFiles, security: NodeSecurity) -> SignIns:
    """Returns the sign-ins that a node knows."""

    def keys() -> list[str]:
        return [""] if security.keyring is None else [*map(key_id, security.keyring.keys)]

    return SignIns(engine, files, keys, lambda hashed: security.access.is_token_revoked(hashed))  # noqa: PLW0108 - set later


def as_tokens(sign_ins: Sequence[SignIn]) -> list[TokenEntry]:
    """Returns sign-ins in the format in which `RevokedTokens` takes them."""
    return [TokenEntry(name=each.holder.name, role="page", hash=each.id, expires_s=each.expires_s) for each in sign_ins]


def check_folder(config: NodeConfig) -> None:
    """Refuses an unusable `www` before the node opens its store or joins a mesh.

    Raises:
        ConfigError: the folder cannot be served.
    """
    if config.www is not None:
        _folder(config, config.www).read()


class NodePages:
    """Builds the parts of `edge.pages`, and keeps the listener's files, certificate and address current.

    Args:
        revoked: None on a simulated node, which has no identity directory.

    Attributes:
        url: where browsers reach this node; empty if it serves no page.
    """

    def __init__(
        self,
        node: PageNode,
        engine: Engine,
        files: NodeFiles,
        security: NodeSecurity,
        api: SpawnApi,
        address: OwnAddress,
        revoked: RevokedTokens | None,
    ) -> None:
        self.url = ""
        self.sign_ins = sign_ins_of(engine, files, security)
        self.calls = PageCalls(engine, api, security.access, lambda value: json_values.payload_json(value))  # noqa: PLW0108
        self.sockets = PageSockets(self.sign_ins, self.calls, self)
        self._node = node
        self._config = node.config
        self._engine = engine
        self._security = security
        self._address = address
        self._revoked = revoked
        self._listener: PageListener | None = None
        self._problems: dict[str, str] = {}  # by setting
        self._hello: Reply = {}
        self._hello_s = -math.inf

    async def start(self, closing: contextlib.AsyncExitStack) -> None:
        """Binds keyless sign-ins to the gossip key, and opens the listener if the node has a page.

        Raises:
            ConfigError: the folder or the certificate cannot be used.
            StartError: the port is unavailable.
        """
        config = self._config
        with contextlib.suppress(CommitLost, OSError, ReplicationError):  # the store is read-only until a restart
            await self.sign_ins.bind_to_first_key()
        if self._revoked is not None:
            closing.callback(start_task(self._revoke_superseded(), name="page revocations").cancel)
        if config.www is None:
            if self._revoked is not None:
                closing.callback(start_task(self._withdraw_url(), name="page url").cancel)
            return
        json_values.payload_json({})  # imports its modules now, because no file descriptor may be free at a first call
        folder = _folder(config, config.www)
        files, certificate = await asyncio.to_thread(folder.state), config.www_certificate
        release = await asyncio.to_thread(folder.read)
        listener = self._listener = PageListener(self.sockets, release, certificate)
        closing.push_async_callback(listener.stop)
        await listener.listen(self._listen_host(), config.www_port)
        self._set_url(listener)
        _log_release(release)
        closing.callback(start_task(self._follow_files(listener, folder, files), name="page files").cancel)
        closing.callback(start_task(self._follow_address(listener), name="page url").cancel)
        if certificate is not None:
            following = self._follow_certificate(listener, certificate, state_of(certificate))
            closing.callback(start_task(following, name="page certificate").cancel)

    @property
    def listeners(self) -> list[str]:
        """The listener's address, as `status` shows it."""
        return [] if self._listener is None else [f"www {joined(self._listener.host, self._listener.port)}"]

    def counters(self) -> dict[str, int]:
        """Returns the numbers that `status` shows."""
        return {} if self._listener is None else self.sockets.counters()

    def warnings(self) -> list[str]:
        """Returns a warning for each change that the listener could not follow."""
        return [Condition.PAGE_NOT_RELOADED.says(reason=reason) for reason in self._problems.values()]

    # --- grpc_api.pages.Pages

    def urls(self) -> list[str]:
        """Returns the URLs of the members that serve the page, this node's first."""
        return known_urls(self._engine, self.url, [member.name for member in self._other_members()])

    async def revoke(self, sign_ins: Sequence[SignIn]) -> None:
        """Stores the revocation of these sign-ins."""
        if self._revoked is not None:
            self._revoked.add(as_tokens(sign_ins))
            await self._engine.committed()

    # --- sockets.Site

    @property
    def is_revoked(self) -> bool:
        """Whether this node is locked out of its cluster."""
        return self._security.access.is_node_revoked()

    def hello(self) -> Reply:
        """Returns the fields of `hello` that are the same for all pages."""
        assert self._listener is not None
        if time.monotonic() - self._hello_s > _HELLO_REUSED_S:
            self._hello_s = time.monotonic()
            self._hello = {
                "node": self._config.name,
                "is_ready": self._node.is_ready,
                "has_majority": self._node.has_majority,
                "missing": [member.name for member in self._other_members() if not member.linked],
                "urls": self.urls(),
                "release": self._listener.release.hash,
            }
        return self._hello

    def listing(self) -> Reply:
        """Returns the `release` and the `paths` of the page's files."""
        assert self._listener is not None
        return {"release": self._listener.release.hash, "paths": [*self._listener.release.files]}

    def _other_members(self) -> list[Member]:
        """Returns the members that run or are expected back. Gossip still lists a removed node for a while."""
        current = [each for each in self._node.members() if each.absent or each.state in ("alive", "suspect")]
        return [each for each in current if each.name != self._config.name and not self._security.is_revoked(each.name)]

    def _listen_host(self) -> str:
        config = self._config
        if not config.www_plain and config.www_certificate is None:
            return LOOPBACK
        return _ALL_ADDRESSES if BindTarget.parse(config.bind).is_loopback else self._address.listen_host

    def _set_url(self, listener: PageListener) -> None:
        config, host = self._config, listener.host
        if config.www_url is None and BindTarget.parse(host).is_wildcard:
            host = self._address.host
            if BindTarget.parse(config.bind).is_loopback:
                with contextlib.suppress(ConfigError, OSError):  # the machine has no network yet
                    host = guess_address(4)
        scheme = "http" if config.www_certificate is None else "https"
        self.url = origin_in(config.www_url or f"{scheme}://{joined(host, listener.port)}")
        listener.is_cached = not is_loopback_url(self.url)

    def _publish_url(self) -> bool:
        """Returns whether the URL is stored. A new node waits, because its first entry would bootstrap a mesh."""
        if self._node.is_ready and self._engine.replica.voter_list().voters:
            with contextlib.suppress(ReplicationError):
                publish_url(self._engine, self._config.name, self.url)
                return True
        return False

    async def _revoke_superseded(self) -> None:
        """Revokes the ids of grants that arrive after their holder's revocation, because only ids survive a restore."""
        while True:
            await asyncio.sleep(_SUPERSEDED_S)
            if superseded := self.sign_ins.superseded():
                with contextlib.suppress(CommitLost, ReplicationError):  # the store is read-only
                    await self.revoke(superseded)

    async def _withdraw_url(self) -> None:
        while not self._publish_url():  # noqa: ASYNC110 - readiness has no event
            await asyncio.sleep(INTERVAL_S)

    async def _follow_address(self, listener: PageListener) -> None:
        while True:
            if (host := self._listen_host()) != listener.host:
                try:
                    await listener.listen(host, listener.port)
                except StartError as error:
                    self._failed("bind", error)
            if host == listener.host:
                self._problems.pop("bind", None)
            self._set_url(listener)
            is_stored = self._publish_url()
            await asyncio.sleep(INTERVAL_S if is_stored else INTERVAL_S / 4)

    async def _follow_files(self, listener: PageListener, folder: Folder, seen: FilesState) -> None:
        while True:
            await asyncio.sleep(INTERVAL_S)
            now = await settled(folder.state, seen)
            if now == seen and "www" not in self._problems:  # a file may become readable without a change
                continue
            seen = now
            try:
                listener.release = await asyncio.to_thread(folder.read)
            except ConfigError as error:
                self._failed("www", error)
            else:
                self._problems.pop("www", None)
                _log_release(listener.release)

    async def _follow_certificate(self, listener: PageListener, path: Path, seen: FilesState) -> None:
        while True:
            await asyncio.sleep(INTERVAL_S)
            now = await settled(lambda: state_of(path), seen)
            if now == seen and "www_certificate" not in self._problems:
                continue
            seen = now
            try:
                listener.reload_certificate()
            except ConfigError as error:
                self._failed("www_certificate", error)
            else:
                self._problems.pop("www_certificate", None)

    def _failed(self, setting: str, error: Exception) -> None:
        if self._problems.get(setting) != str(error):
            self._problems[setting] = str(error)
            logs.event(_LOG, logging.ERROR, "page.not_reloaded", reason=str(error))


def _folder(config: NodeConfig, www: Path) -> Folder:
    return Folder(www, (config.data_path, config.identity.path))


def _log_release(release: Release) -> None:
    skipped = " ".join(release.skipped[:_SKIPPED_SHOWN_MAX])
    logs.event(_LOG, logging.INFO, "page.loaded", release=release.hash, files=len(release.files), not_served=skipped)
