"""Generates the TypeScript types of a contract's messages, with the ts-proto of the user's project."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final, Literal

from google.protobuf.compiler.plugin_pb2 import CodeGeneratorRequest
from google.protobuf.descriptor_pb2 import FileDescriptorSet

from crdtmesh.edge.contracts.generators.plugins import run_plugin
from crdtmesh.edge.contracts.generators.python_classes import own_files
from crdtmesh.errors import ConfigError

_PLUGIN: Final = "node_modules/ts-proto/protoc-gen-ts_proto"
_OPTIONS: Final = (
    # Handlers get plain objects in protobuf's JSON mapping.
    "onlyTypes=true",
    "forceLong=string",
    "useDate=string",
    "stringEnums=true",
    "enumsAsLiterals=true",
    "useJsonName=true",
    "useJsonWireFormat=true",
    "unrecognizedEnum=false",
    # An actor does not have the shape of ts-proto's services.
    "outputServices=none",
    "importSuffix=.js",
    "annotateFilesWithVersion=false",
)
_SUFFIX: Final = re.compile(r"\.proto$", re.IGNORECASE)
_IMPORT: Final = re.compile(r' from "(\..*)\.js";$', re.MULTILINE)


def generated(
    files: FileDescriptorSet, folder: Path, optionals: Literal["all", "messages"] = "messages"
) -> dict[Path, str]:
    """Returns the TypeScript files of a contract's messages, by their paths relative to a folder in an npm project.

    `optionals` says which fields may be missing.

    Raises:
        ConfigError: the types cannot be generated.
    """
    folder = folder.resolve()
    plugin = next((path for each in (folder, *folder.parents) if (path := each / _PLUGIN).is_file()), None)
    if plugin is None:
        raise ConfigError(f"--ts_out needs ts-proto in the project of {folder}: npm install --save-dev ts-proto")
    files = with_standard_suffixes(files)
    own = own_files(files)
    options = ",".join((*_OPTIONS, f"useOptionals={optionals}"))
    request = CodeGeneratorRequest(file_to_generate=own, parameter=options, proto_file=files.file)
    texts = run_plugin(("node", str(plugin)), request, folder, flag="--ts_out")
    return _with_imports([Path(name).with_suffix(".ts") for name in own], texts)


def with_standard_suffixes(files: FileDescriptorSet) -> FileDescriptorSet:
    """Returns a copy in which each file's name ends with `.proto`, because ts-proto does not recognise `.PROTO`."""
    renamed = FileDescriptorSet(file=files.file)
    for file in renamed.file:
        file.name = _SUFFIX.sub(".proto", file.name)
        file.dependency[:] = [_SUFFIX.sub(".proto", name) for name in file.dependency]
    return renamed


def _with_imports(waiting: list[Path], texts: dict[Path, str]) -> dict[Path, str]:
    """Selects some files and all that they import, because ts-proto also writes the large files of mere options."""
    selected: dict[Path, str] = {}
    while waiting:
        path = waiting.pop()
        if path in texts and path not in selected:
            selected[path] = texts[path]
            waiting += [Path(os.path.normpath(path.parent / f"{name}.ts")) for name in _IMPORT.findall(texts[path])]
    return selected
