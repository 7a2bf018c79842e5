"""Generates the Python classes of a contract, so that a program can import them beside the SDK.

Protobuf allows one declaration of each type in a process, and the SDK has loaded Spawn's types already. Generated code
must therefore not import classes of its own for Spawn's files. Their imports are removed: options need none, because
they stay in the descriptors as unknown fields. A file that uses one of Spawn's types imports it from the SDK.

Protoc's modules import each other by absolute names, which fails inside a package. Each module therefore checks under
which name it was loaded, and uses relative imports if that name has a prefix.
"""

from __future__ import annotations

import re
import tempfile
from collections.abc import Container, Iterable, Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import Final

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet

from crdtmesh.edge.contracts.proto_files import run_protoc
from crdtmesh.errors import ConfigError
from crdtmesh.wire import gen
from crdtmesh.wire.gen.spawn.actors import actor_pb2, healthcheck_pb2, protocol_pb2

_SPAWN: Final = "spawn.actors"
_SDK_FILES: Final = (actor_pb2.DESCRIPTOR, healthcheck_pb2.DESCRIPTOR, protocol_pb2.DESCRIPTOR)
# The package and base name of Spawn's files. A user's copies may be in any folder.
_SPAWN_FILES: Final = frozenset(
    {(_SPAWN, "extensions.proto"), *((file.package, PurePosixPath(file.name).name) for file in _SDK_FILES)}
)
_SDK_IMPORT: Final = re.compile(
    rf"^from {re.escape(_SPAWN)}(?= import (?:actor|healthcheck|protocol)_pb2)", re.MULTILINE
)
_IMPORT: Final = re.compile(
    r"^(?:from (?P<source>[\w.]+) )?import (?P<name>\w+|\*)(?P<alias>(?: as \w+)?)$", re.MULTILINE
)
# The classes of these files are in the packages `protobuf` and `googleapis-common-protos`.
_INSTALLED: Final = tuple(f"google/{name}/" for name in ("api", "longrunning", "protobuf", "rpc", "type"))


def generated(files: FileDescriptorSet, *, with_clients: bool = False, is_package: bool = False) -> dict[Path, str]:
    """Returns the modules of a contract's messages and their type stubs, by relative path.

    Args:
        files: the descriptors, each after the files that it imports.
        with_clients: whether to add the modules of gRPC clients.
        is_package: whether the target folder is a package. Type stubs cannot decide that when they are loaded.

    Raises:
        ConfigError: the classes cannot be generated.
    """
    spawns = {file.name for file in files.file if is_spawns(file)}
    stripped = {file.name: _without_imports(file, spawns) for file in files.file if file.name not in spawns}
    own = own_files(files)
    with tempfile.TemporaryDirectory() as folder:
        descriptors = FileDescriptorSet(file=(_with_imports(_SDK_FILES) | stripped).values())
        Path(folder, "descriptors").write_bytes(descriptors.SerializeToString())
        outputs = ("python", "pyi", "grpc_python") if with_clients else ("python", "pyi")
        flags = ["--descriptor_set_in=descriptors", *(f"--{output}_out=." for output in outputs)]
        done = run_protoc([*flags, *own], Path(folder))
        if done.returncode != 0:
            raise ConfigError(f"protos: the classes can't be generated: {done.stderr.strip()}")
        texts = {
            path.relative_to(folder): _SDK_IMPORT.sub(f"from {gen.__name__}.{_SPAWN}", path.read_text(encoding="utf-8"))
            for path in sorted(Path(folder).rglob("*.py*"))
        }
    modules = set(map(_module_name, texts))
    return {path: _for_packages(path, text, modules, is_package=is_package) for path, text in texts.items()}


def _module_name(path: Path) -> str:
    return ".".join(path.with_suffix("").parts)


def _for_packages(path: Path, text: str, modules: Container[str], *, is_package: bool) -> str:
    """Rewrites a generated file so that its imports of the other generated `modules` work inside a package too."""
    own_name = _module_name(path)
    root = "." * len(path.parts)

    def rewritten(statement: re.Match[str]) -> str:
        source, name = statement["source"] or "", statement["name"]
        if source not in modules and f"{source}.{name}".lstrip(".") not in modules:
            return statement[0]
        relative = f"from {root}{source} import {name}{statement['alias']}"
        if path.suffix == ".pyi":
            return relative if is_package else statement[0]
        return f"if __name__.endswith({f'.{own_name}'!r}):\n  {relative}\nelse:\n  {statement[0]}"

    # The classes get the real name of their module, by which `pickle` finds them.
    text = text.replace(f"(DESCRIPTOR, {own_name!r}, _globals)", "(DESCRIPTOR, __name__, _globals)")
    return _IMPORT.sub(rewritten, text)


def own_files(files: FileDescriptorSet) -> list[str]:
    """Returns the names of the files that are neither Google's nor Spawn's.

    Raises:
        ConfigError: there are none.
    """
    own = [file.name for file in files.file if not is_spawns(file) and not file.name.startswith(_INSTALLED)]
    if not own:
        raise ConfigError("protos: files of your own expected, got only Google's and Spawn's")
    return list(dict.fromkeys(own))  # descriptor sets that were concatenated repeat files


def is_spawns(file: FileDescriptorProto) -> bool:
    """Whether a file is one of Spawn's, or a user's copy of one."""
    return (file.package, PurePosixPath(file.name).name) in _SPAWN_FILES


def _without_imports(file: FileDescriptorProto, removed: set[str]) -> FileDescriptorProto:
    """Returns a copy of a file that imports the SDK's files in place of `removed`, if it needs their types."""
    public = {file.dependency[index] for index in file.public_dependency}
    imports = [name for name in file.dependency if name not in removed]
    used = set(_types_used(file)) if removed else set()
    imports += [each.name for each in _SDK_FILES if not used.isdisjoint(_types_declared(each))]
    copy = FileDescriptorProto()
    copy.CopyFrom(file)
    copy.dependency[:] = imports
    copy.public_dependency[:] = [index for index, name in enumerate(imports) if name in public]
    copy.option_dependency[:] = [name for name in file.option_dependency if name not in removed]
    copy.ClearField("weak_dependency")
    return copy


def _types_used(file: FileDescriptorProto) -> Iterator[str]:
    for service in file.service:
        for method in service.method:
            yield from (method.input_type, method.output_type)
    yield from (field.type_name for field in file.extension)
    yield from _field_types(file.message_type)


def _field_types(messages: Iterable[DescriptorProto]) -> Iterator[str]:
    for message in messages:
        yield from (field.type_name for field in (*message.field, *message.extension))
        yield from _field_types(message.nested_type)


def _types_declared(file: FileDescriptor) -> Iterator[str]:
    return (f".{file.package}.{name}" for name in (*file.message_types_by_name, *file.enum_types_by_name))


def _with_imports(files: Sequence[FileDescriptor]) -> dict[str, FileDescriptorProto]:
    """Returns the descriptors of loaded files and of all that they import, by name."""
    found: dict[str, FileDescriptorProto] = {}
    for file in files:
        found |= _with_imports(file.dependencies)
        found[file.name] = FileDescriptorProto.FromString(file.serialized_pb)
    return found
