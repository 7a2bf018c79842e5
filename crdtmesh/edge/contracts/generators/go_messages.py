"""Generates the Go messages of a contract.

Plain protoc would need the files of Google's and Spawn's options, which only crdtmesh's installation has, and a Go
package for each of them. The generator is the `protoc-gen-go` of the user's module, so it fits that module's runtime.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from google.protobuf.compiler.plugin_pb2 import CodeGeneratorRequest
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet

from crdtmesh.edge.contracts.generators.plugins import run_plugin
from crdtmesh.edge.contracts.generators.python_classes import is_spawns, own_files

_GENERATOR: Final = ("go", "run", "google.golang.org/protobuf/cmd/protoc-gen-go")
_GOOGLE_OPTIONS: Final = frozenset(
    f"google/api/{name}.proto" for name in ("annotations", "client", "field_behavior", "field_info", "http", "resource")
)
# Options need no Go code, but each imported file needs a package. Every module with the SDK has this one.
_ANY_PACKAGE: Final = "google.golang.org/protobuf/types/known/emptypb"


def generated(files: FileDescriptorSet, folder: Path) -> dict[Path, str]:
    """Returns the Go files of a contract's messages, by their paths relative to a folder in a Go module.

    A top-level file without the option `go_package` gets the package that is named after the folder.

    Raises:
        ConfigError: the messages cannot be generated.
    """
    folder = folder.resolve()
    packages = [f"M{file.name}={package}" for file in files.file if (package := _package_of(file, folder))]
    options = ",".join(["paths=source_relative", *packages])
    request = CodeGeneratorRequest(file_to_generate=own_files(files), parameter=options, proto_file=files.file)
    return run_plugin(_GENERATOR, request, folder, flag="--go_out")


def _package_of(file: FileDescriptorProto, folder: Path) -> str:
    """Returns the Go package of a file, or an empty string if the file has to declare it."""
    if file.name in _GOOGLE_OPTIONS or is_spawns(file):
        return _ANY_PACKAGE
    return "" if file.options.go_package or "/" in file.name else f"./{folder.name}"
