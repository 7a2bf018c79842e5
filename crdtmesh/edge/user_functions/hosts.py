"""The user functions (actor hosts called over HTTP) of a node: one for each registered callback address."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from crdtmesh.edge.adapters.registration import definitions_from
from crdtmesh.edge.contracts.actor_options import with_options
from crdtmesh.edge.contracts.services import Contracts
from crdtmesh.edge.user_functions.addresses import CallbackPolicy, CallbackRefused, Target, Unresolved
from crdtmesh.edge.user_functions.host import HttpHost, OnCallback
from crdtmesh.edge.user_functions.registrations import Registrations
from crdtmesh.engine.engine import Engine
from crdtmesh.observability import logs
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import DefinitionConflict, RegistrationRefused
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import RegistrationRequest

_LOG: Final = logging.getLogger(__name__)

# A machine runs only a few SDK processes next to its node. Each may use 128 connections, and a task per turn.
HOSTS_MAX: Final = 64

RESOLVE_PERIOD_S: Final = 10.0
"""How often to retry a name that could not be resolved when the node started, for example after a power failure."""


Found = dict[str, list[RegistrationRequest]]
"""Registrations, by `HOST:PORT` of the user function."""


class HttpHosts:
    """The user functions (actor hosts called over HTTP) of one node.

    Args:
        policy: decides at which addresses user functions may be called.
        registrations: the stored registrations, including those of earlier runs.
        host: the user function's host if a registration names no callback.
        port: the user function's port if a registration names no callback.
        on_callback: receives the outcome and the duration of each call.
        contracts: the services in the user's `.proto` files, if any.
    """

    def __init__(
        self,
        engine: Engine,
        policy: CallbackPolicy,
        registrations: Registrations,
        *,
        host: str,
        port: int,
        on_callback: OnCallback,
        contracts: Contracts | None = None,
    ) -> None:
        self._engine = engine
        self._policy = policy
        self._registrations = registrations
        self._default = (host, port)
        self._on_callback = on_callback
        self._translate = None if contracts is None else contracts.translate
        self._contracts = contracts
        self._hosts: dict[str, HttpHost] = {}
        self._writing = asyncio.Lock()
        self._resolving: asyncio.Task[None] | None = None

    async def restore(self) -> None:
        """Starts probing the user functions that registered in earlier runs of this node.

        A name that cannot be resolved is retried until it can, because SDKs do not register again.
        """
        found = self._registrations.load()
        unresolved = await self._restore(found, is_told=True)
        if unresolved:
            self._resolving = asyncio.create_task(self._restore_later(unresolved), name="user functions")

    def _definitions(self, request: RegistrationRequest) -> list[ActorDefinition]:
        """The actors that a user function offers, with their options from the user's `.proto` files."""
        if self._contracts is not None:
            request = with_options(request, self._contracts.transcoding.actor_option)
        return definitions_from(request)

    async def _restore_later(self, unresolved: Found) -> None:
        while unresolved:
            await asyncio.sleep(RESOLVE_PERIOD_S)
            unresolved = await self._restore(unresolved, is_told=False)

    async def _restore(self, found: Found, *, is_told: bool) -> Found:
        """Restores registrations, and returns those whose host name could not be resolved."""
        done = await asyncio.gather(*(self._is_resolved(*each, is_told=is_told) for each in found.items()))
        return {authority: found[authority] for authority, is_done in zip(found, done, strict=True) if not is_done}

    async def _is_resolved(self, authority: str, requests: list[RegistrationRequest], *, is_told: bool) -> bool:
        try:
            is_remote = authority in self._registrations.remote
            target = await self._policy.target(*_split(authority), is_remote=is_remote)
            if authority in self._hosts:  # it has registered meanwhile
                return True
            definitions = [each for request in requests for each in self._definitions(request)]
            self._engine.woken().register(definitions)
        except (CallbackRefused, RegistrationRefused) as error:
            if is_told or not isinstance(error, Unresolved):
                logs.event(_LOG, logging.WARNING, "host.not_restored", host=authority, reason=str(error))
            return not isinstance(error, Unresolved)
        host = self._hosts[authority] = self._host(target)
        host.expect(definitions)
        return True

    async def register(
        self, request: RegistrationRequest, *, callback: str | None = None, is_remote: bool = False
    ) -> None:
        """Registers the actors of a user function.

        Args:
            callback: `HOST:PORT` of the user function; None uses the address in the settings.
            is_remote: whether the registration came from another machine.

        Raises:
            CallbackRefused: the address is not allowed, or there are too many user functions. Nothing was registered.
            RegistrationRefused: one of the definitions is invalid. Nothing was registered.
        """
        definitions = self._definitions(request)
        if callback is None:
            target = await self._policy.target(*self._default)
        else:
            target = await self._policy.target(*_split(callback), is_remote=is_remote)
        host = self._hosts.get(target.authority)
        if host is None:
            if len(self._hosts) >= HOSTS_MAX:
                raise CallbackRefused(f"{HOSTS_MAX} user functions have registered with this node; use another node")
            host = self._host(target)
        try:
            host.offer(target, definitions)
        except DefinitionConflict:
            await asyncio.gather(*(other.check() for other in self._hosts.values()))
            host.offer(target, definitions)
        self._hosts[target.authority] = host
        await self._remember(target.authority, request, is_remote=callback is not None and is_remote)

    def _host(self, target: Target) -> HttpHost:
        return HttpHost(self._engine, target, on_callback=self._on_callback, translate=self._translate)

    async def _remember(self, authority: str, request: RegistrationRequest, *, is_remote: bool) -> None:
        async with self._writing:
            try:
                await asyncio.to_thread(self._registrations.add, authority, request, is_remote=is_remote)
            except OSError as error:
                # The registration holds until the node restarts; then the SDK has to register again.
                logs.event(_LOG, logging.WARNING, "registrations.not_written", reason=str(error.strerror))

    async def close(self) -> None:
        """Closes all hosts."""
        if self._resolving is not None:
            self._resolving.cancel()
        hosts, self._hosts = self._hosts, {}
        await asyncio.gather(*(host.close() for host in hosts.values()))


def _split(callback: str) -> tuple[str, int]:
    host, colon, port = callback.rpartition(":")
    if not colon or not (port.isascii() and port.isdecimal()) or len(port) > 5:
        raise CallbackRefused(f"callback: HOST:PORT expected, got {callback[:64]!r}; for example 127.0.0.1:8090")
    return host.removeprefix("[").removesuffix("]"), int(port)
