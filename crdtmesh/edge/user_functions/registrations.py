"""Stores HTTP registrations on disk, because an SDK registers only at its start and does not notice a node's restart.

One small file next to the state has the registration of each actor system of each user function. It holds declarations
but no state, and is rewritten as a whole. An unreadable file is renamed, and SDKs can then register again.
"""

from __future__ import annotations

import base64
import binascii
import json
import logging
from typing import Final

from google.protobuf.message import DecodeError

from crdtmesh.observability import logs
from crdtmesh.persistence.node_files import HTTP_HOSTS, NodeFiles
from crdtmesh.wire.gen.spawn.actors import protocol_pb2

_LOG: Final = logging.getLogger(__name__)

# How many actor systems are stored per HTTP actor host; the latest are kept. A host has only one or a few.
SYSTEMS_MAX: Final = 16

Requests = dict[str, protocol_pb2.RegistrationRequest]
"""Registrations by actor system."""


class Registrations:
    """The registrations of one node, by `HOST:PORT` of the user function.

    Attributes:
        remote: the `HOST:PORT` values that were registered from another machine. They must not resolve to loopback.
    """

    def __init__(self, files: NodeFiles) -> None:
        self._files = files
        self._by_authority: dict[str, Requests] = {}
        self.remote: set[str] = set()
        # `HOST:PORT` and system of the registrations from before the node's restart. The program may have different
        # actors now.
        self._restored: set[tuple[str, str]] = set()

    def load(self) -> dict[str, list[protocol_pb2.RegistrationRequest]]:
        """Loads and returns the registrations in the file; none if it is missing. An unreadable file is renamed."""
        data = self._files.read(HTTP_HOSTS)
        if data is None:
            return {}
        try:
            document = json.loads(data)
            if "hosts" not in document:  # stored data: earlier releases wrote only the hosts
                document = {"hosts": document, "remote": []}
            self._by_authority = {
                authority: {system: _decode(encoded) for system, encoded in systems.items()}
                for authority, systems in document["hosts"].items()
            }
            self.remote = set(document["remote"])
            self._restored = {(where, system) for where, systems in self._by_authority.items() for system in systems}
        except (ValueError, KeyError, AttributeError, TypeError, binascii.Error, DecodeError) as error:
            path = self._files.where(HTTP_HOSTS)
            logs.event(_LOG, logging.ERROR, "registrations.unreadable", path=path, reason=str(error))
            self._files.write("http_hosts.unreadable", data, wait=False)
            self._files.write(HTTP_HOSTS, None, wait=False)
            return {}
        return {authority: list(systems.values()) for authority, systems in self._by_authority.items()}

    def add(self, authority: str, request: protocol_pb2.RegistrationRequest, *, is_remote: bool = False) -> None:
        """Stores a registration. It is on disk when this returns.

        Actors from an earlier registration of the same system are kept, unless that was in an earlier run of the node.

        Raises:
            OSError: the registration could not be written.
        """
        systems = self._by_authority.setdefault(authority, {})
        system = request.actor_system.name
        known = systems.pop(system, None)
        stored = protocol_pb2.RegistrationRequest()
        if known is not None and (authority, system) not in self._restored:
            stored.CopyFrom(known)
        self._restored.discard((authority, system))
        stored.actor_system.name = system
        for name, actor in request.actor_system.registry.actors.items():
            stored.actor_system.registry.actors[name].CopyFrom(actor)
        systems[system] = stored
        while len(systems) > SYSTEMS_MAX:
            del systems[next(iter(systems))]
        was_remote = authority in self.remote
        (self.remote.add if is_remote else self.remote.discard)(authority)
        if known != stored or was_remote is not is_remote:
            self._write()

    def _write(self) -> None:
        hosts = {
            authority: {
                system: base64.b64encode(request.SerializeToString()).decode() for system, request in systems.items()
            }
            for authority, systems in self._by_authority.items()
        }
        self._files.write(HTTP_HOSTS, json.dumps({"hosts": hosts, "remote": sorted(self.remote)}).encode())


def _decode(encoded: str) -> protocol_pb2.RegistrationRequest:
    return protocol_pb2.RegistrationRequest.FromString(base64.b64decode(encoded, validate=True))
