"""Runs a plugin of protoc that the user's project has installed."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

from google.protobuf.compiler.plugin_pb2 import CodeGeneratorRequest, CodeGeneratorResponse

from crdtmesh.errors import ConfigError


def run_plugin(command: Sequence[str], request: CodeGeneratorRequest, folder: Path, *, flag: str) -> dict[Path, str]:
    """Returns the generated files by their relative paths.

    Args:
        command: its last word is the plugin's path.
        folder: the absolute path of the output folder, which need not exist.
        flag: the option that has named the folder, for errors.

    Raises:
        ConfigError: the plugin is missing, or has failed.
    """
    within_project = next(each for each in (folder, *folder.parents) if each.is_dir())
    try:
        done = subprocess.run(  # noqa: S603 - a tool of the user's own project
            command, input=request.SerializeToString(), cwd=within_project, capture_output=True, check=False
        )
    except OSError as error:
        raise ConfigError(f"{flag} needs the program {command[0]}: {error.strerror}") from None
    response = CodeGeneratorResponse.FromString(done.stdout)
    if done.returncode != 0 or response.error:
        reason = response.error or done.stderr.decode(errors="replace").strip()
        raise ConfigError(f"{flag}: {Path(command[-1]).name} failed in {within_project}: {reason}")
    return {Path(file.name): file.content for file in response.file}
