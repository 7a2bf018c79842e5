"""`crdtmesh controller render`: the objects of resources in files, for clusters that run no controller."""

import datetime as dt
import json
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

import yaml

from crdtmesh.common.text_files import UnreadableText, decode
from crdtmesh.controller import credentials, names, objects
from crdtmesh.controller.activators import read_activator
from crdtmesh.controller.credentials import Files
from crdtmesh.controller.fields import Fields, Rejected
from crdtmesh.controller.names import Json
from crdtmesh.controller.remotes import Connections, connections_of
from crdtmesh.controller.resources import ActorHost, ActorSystem, read_host, read_system
from crdtmesh.controller.scaling import HostSize, VoterPlan, choose_voters
from crdtmesh.identity.files import read_secret, write_secret

# The API server takes no more than 3 MiB for one object.
FILE_BYTES_MAX: Final = 4 << 20
# YAML aliases can make a small file expand without bound.
VALUES_MAX: Final = 1_000_000

_TAG: Final = "tag:yaml.org,2002:"


class Rendered(NamedTuple):
    """The objects, and notes for the user about what has no effect or is left to do."""

    objects: list[Json]
    notes: list[str]


class _Loader(yaml.SafeLoader):  # type: ignore[misc]  # PyYAML has no types
    """Reads timestamps, base-60 numbers such as `12:30`, and `=` as strings, as Kubernetes does.

    A Secret's `stringData` is read as it is written, so that the password `007` does not become `7`.
    """

    def resolve(self, kind: type, value: str, implicit: object) -> str:
        tag = str(super().resolve(kind, value, implicit))
        name = tag.removeprefix(_TAG)
        return f"{_TAG}str" if name in ("timestamp", "value") or (name in ("int", "float") and ":" in value) else tag

    def compose_mapping_node(self, anchor: str | None) -> yaml.MappingNode:
        # Checked before merges (`<<`) are expanded, because a mapping may override the keys that it merges.
        node = super().compose_mapping_node(anchor)
        seen = set()
        for key, _ in node.value:
            if isinstance(key, yaml.ScalarNode) and key.tag != f"{_TAG}merge":
                if key.value in seen:
                    raise Rejected(
                        f"line {key.start_mark.line + 1}: the key {key.value!r:.64} appears twice; "
                        "remove one, or separate two resources by a line with ---"
                    )
                seen.add(key.value)
        return node

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> object:
        for key, entries in node.value if isinstance(node, yaml.MappingNode) else ():
            if key.value == "stringData" and isinstance(entries, yaml.MappingNode):
                entries.value = [(name, _as_written(value)) for name, value in entries.value]
        return super().construct_mapping(node, deep)


def _as_written(node: yaml.Node) -> yaml.Node:
    is_converted = node.tag.removeprefix(_TAG) in ("int", "float", "bool")
    return yaml.ScalarNode(f"{_TAG}str", node.value) if is_converted and isinstance(node, yaml.ScalarNode) else node


_Loader.add_constructor(f"{_TAG}timestamp", yaml.SafeLoader.construct_yaml_str)


class _Dumper(yaml.SafeDumper):  # type: ignore[misc]
    def ignore_aliases(self, data: object) -> bool:
        return True


# PyYAML quotes a string if a resolver matches it. These resolvers add the booleans and numbers that only the YAML
# parser of Kubernetes knows, such as `y`, `1e3` and `0o17`.
_Dumper.add_implicit_resolver(f"{_TAG}bool", re.compile(r"[yYnN]$"), list("yYnN"))
_Dumper.add_implicit_resolver(
    f"{_TAG}float",
    re.compile(r"[-+]?(0[bBoOxX][0-9a-fA-F_]+|[0-9_]*\.?[0-9_]*([eE][-+]?[0-9_]+)?)$"),
    list("-+.0123456789"),
)


def read_documents(data: bytes) -> list[Json]:
    """Returns the objects in a YAML or JSON file. A `List`, as `kubectl get` prints it, is flattened.

    Raises:
        Rejected: the file cannot be parsed, or is too large.
    """
    if len(data) > FILE_BYTES_MAX:
        raise Rejected(f"expected a file of at most {FILE_BYTES_MAX >> 20} MiB")
    try:
        documents = [each for each in _parsed(decode(data)) if each is not None]
    except (yaml.YAMLError, UnreadableText, ValueError, RecursionError) as error:
        raise Rejected(f"expected YAML or JSON: {' '.join(str(error).split()):.300}") from None
    _check_values(documents)
    found = []
    for number, document in enumerate(documents, 1):
        fields = Fields(document, f"document {number}")
        found += (
            [item.values for item in fields.sections("items")] if fields.text("kind") == "List" else [fields.values]
        )
    return found


def _parsed(text: str) -> list[object]:
    try:
        return [json.loads(text, object_pairs_hook=_json_object)]  # JSON may have tabs, which YAML forbids
    except json.JSONDecodeError:
        return list(yaml.load_all(text, _Loader))


def _json_object(pairs: list[tuple[str, object]]) -> Json:
    found: Json = {}
    for key, value in pairs:
        if key in found:
            raise Rejected(f"the key {key!r:.64} appears twice in one object")
        found[key] = value
    return found


def as_yaml(found: Sequence[Json]) -> str:
    """Returns objects as YAML documents."""
    return str(yaml.dump_all(found, Dumper=_Dumper, sort_keys=False, allow_unicode=True))


def render(documents: Sequence[Json], *, node_image: str, secrets: Path | None = None) -> Rendered:
    """Translates resources. Documents of other APIs are skipped, but a Secret may hold a database's credentials.

    Args:
        secrets: the folder that keeps the systems' keys between runs; None to leave the Secrets out.

    Raises:
        Rejected: names the resource and the field that cannot be used.
        IdentityError: a file in the folder cannot be read or written.
    """
    systems: dict[str, ActorSystem] = {}
    hosts: dict[tuple[str, str], ActorHost] = {}
    notes: list[str] = []
    for document in documents:
        kind, subject = document.get("kind"), _subject(document)
        if document.get("apiVersion") != names.API_VERSION:
            notes.append(f"{subject}: skipped, because it is not a resource of {names.API_VERSION}")
            continue
        if kind not in ("ActorSystem", "ActorHost", "Activator"):
            raise Rejected(f"{subject}: expected the kind ActorSystem, ActorHost or Activator")
        try:
            if kind == "ActorSystem":
                system = read_system(document)
                systems[system.name] = system
                notes += [f"{subject}: ignored: {each}" for each in system.ignored]
            elif kind == "ActorHost":
                host = read_host(document)
                hosts[host.system, host.name] = host
                notes += [f"{subject}: ignored: {each}" for each in host.ignored]
            else:
                read_activator(document)
                notes.append(f"{subject}: has no objects; without the controller, use crdtmesh invoke --cron")
        except Rejected as rejection:
            raise Rejected(f"{subject}: {rejection}", rejection.reason) from None
    for host in hosts.values():
        systems.setdefault(host.system, ActorSystem(name=host.system))
    opt_ins = {name: system.opt_in for name, system in systems.items()}
    found: list[Json] = []
    for system in systems.values():
        connections = connections_of(system.name, opt_ins)
        notes += [f"ActorSystem {system.name}: ignored: {each}" for each in connections.notes]
        own = [host for host in hosts.values() if host.system == system.name]
        keys = [] if secrets is None else list(_secrets(system, own, connections, secrets, documents))
        found += _system(system, own, keys, node_image, connections.setting)
    if secrets is None and hosts:
        notes.append("the pods need Secrets, which --secrets FOLDER adds")
    return Rendered(found, notes)


def _system(
    system: ActorSystem, hosts: Sequence[ActorHost], secrets: list[Json], node_image: str, remote: str
) -> Iterator[Json]:
    voters = choose_voters([HostSize(host.name, host.replicas, 0) for host in hosts])
    stores = (each for each in secrets if each["metadata"]["name"] == names.store_secret(system.name))
    store = objects.store_hash(objects.files_in(next(stores, None)))
    yield objects.namespace(system.name)
    yield from secrets
    yield from objects.system_objects(system.name)
    if remote:
        yield objects.remote_service(system.name)
    yield objects.voters_config(system.name, VoterPlan(tuple(voters), voters[0] if len(voters) == 1 else ""))
    for host in hosts:
        # Without a controller nothing retires voters, so the autoscaler must not remove their pods.
        own_voters = sum(names.split_pod_name(name)[0] == host.name for name in voters)
        scaler = host.autoscaler and host.autoscaler._replace(least=max(host.autoscaler.least, own_voters))
        try:
            yield from objects.host_objects(
                replace(host, autoscaler=scaler),
                host.replicas,
                node_image=node_image,
                store=store,
                remote=remote,
                database_ca=system.database_ca,
                is_managed=False,
            )
        except Rejected as rejection:
            raise Rejected(f"ActorHost {host.name}: {rejection}", rejection.reason) from None


def _secrets(
    system: ActorSystem, hosts: Sequence[ActorHost], connections: Connections, root: Path, documents: Sequence[Json]
) -> Iterator[Json]:
    """Yields the Secrets that pods and clients need. The authority's key stays in the folder."""
    name, now = system.name, dt.datetime.now(dt.UTC)
    folder = root / name
    given = _given_secret(system, system.credentials, documents) if system.credentials else {}
    keys = _keys(name, root, now)._replace(callers=connections.partners, caller_role=connections.role)
    store = _reused(
        folder / names.store_secret(name), lambda old: credentials.store_variables(system, given, old, has_data=True)
    )
    yield objects.secret(names.client_secret(name), name, keys.client)
    yield objects.secret(names.metrics_secret(name), name, keys.metrics)
    yield objects.secret(names.store_secret(name), name, store)
    if connections.setting:
        files: dict[str, bytes] = {}
        for partner in connections.partners:
            files |= credentials.partner_files(partner, _keys(partner, root, now), name)
        for each in connections.outside:
            files |= credentials.outside_files(each, _given_secret(system, each.credentials, documents))
        yield objects.secret(names.remote_secret(name), name, files)
    for host in hosts:
        pods = max(host.replicas, host.autoscaler.most if host.autoscaler else 0)

        def identity(old: Files, host: str = host.name, pods: int = pods) -> Files:
            return credentials.identity_files(name, host, pods, keys, old, now=now)

        secret = names.identity_secret(host.name)
        yield objects.secret(secret, name, _reused(folder / secret, identity), host.name)


def _keys(name: str, root: Path, now: dt.datetime) -> credentials.Keys:
    folder = root / name
    authority = _reused(
        folder / names.authority_secret(name), lambda old: credentials.authority_files(name, old, now=now)
    )
    client = _reused(folder / names.client_secret(name), lambda old: credentials.client_files(authority, old))
    metrics = _reused(folder / names.metrics_secret(name), lambda old: credentials.client_files(authority, old))
    return credentials.Keys(authority, client, metrics)


def _reused(folder: Path, renewed: Callable[[Files], Files]) -> Files:
    """Renews a Secret that is stored as the files of a folder, and returns its entries."""
    old = {path.name: read_secret(path) for path in folder.glob("[!.]*")}
    new = renewed(old)
    for name in old.keys() - new.keys():
        (folder / name).unlink()
    for name, content in new.items():
        if old.get(name) != content:
            write_secret(folder / name, content, replaces=True)
    return new


def _given_secret(system: ActorSystem, name: str, documents: Sequence[Json]) -> Files:
    for document in documents:
        if _subject(document) == f"Secret {name}":
            fields = Fields(document, _subject(document))
            plain = {key: str(value).encode() for key, value in fields.section("stringData").values.items()}
            try:
                return {**objects.files_in({"data": fields.section("data").values}), **plain}
            except ValueError, TypeError:
                raise Rejected(f"{fields.path}: the values of data must be base64") from None
    raise Rejected(f"ActorSystem {system.name}: --secrets needs the Secret {name} among the files")


def _subject(document: Json) -> str:
    return f"{document.get('kind')!s:.64} {Fields(document.get('metadata'), 'metadata').text('name', ''):.253}"


def _check_values(documents: list[object]) -> None:
    pending: list[tuple[object, int]] = [(documents, 0)]
    for _ in range(VALUES_MAX):
        if not pending:
            return
        value, depth = pending.pop()
        if depth > 64 or len(pending) > VALUES_MAX:
            break
        if isinstance(value, dict):
            if not all(isinstance(key, str | int) for key in value):
                raise Rejected("expected keys that are strings")
            pending += [(each, depth + 1) for each in value.values()]
        elif isinstance(value, list):
            pending += [(each, depth + 1) for each in value]
        elif not isinstance(value, str | int | float | None):
            raise Rejected(f"expected values that JSON has, got {value!r:.64}")
    raise Rejected(f"expected at most {VALUES_MAX:,} values in 64 levels, with aliases expanded")
