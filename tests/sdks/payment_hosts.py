"""Builds and runs hosts that use the messages of `sdks/conformance/payments.proto`."""

import asyncio
import contextlib
import shutil
import sys
from pathlib import Path

from tests.sdks.programs import make_go_module
from tests.sdks.toolchains import SDKS, require, run

CONTRACT = SDKS / "conformance" / "payments.proto"


def build_go_host(source: Path, module: Path, *, api: str = "API_OPEN", sdk: Path = SDKS / "go") -> list[str]:
    """Builds a program in a new module, with the messages as the package `home/pb`. Returns its command."""
    require("go")
    module.mkdir()
    make_go_module(module)
    run("go", "mod", "edit", "-replace", f"example.com/crdtmesh={sdk}", folder=module)
    plugin = module.with_name("protoc-gen-go")
    run("go", "build", "-o", str(plugin), "google.golang.org/protobuf/cmd/protoc-gen-go", folder=SDKS / "go")
    protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{CONTRACT.parent}", f"--plugin={plugin}"]
    options = f"module=home,M{CONTRACT.name}=home/pb,default_api_level={api}"
    run(*protoc, f"--go_out={options}:.", CONTRACT.name, folder=module)
    shutil.copy(source, module)
    run("go", "build", "-ldflags=-s", "-o", "host", ".", folder=module)
    return [str(module / "host")]


@contextlib.asynccontextmanager
async def serving(*command: str, stderr: int | None = None):
    """Starts a host, yields its output once it has registered, and then kills it."""
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE, stderr=stderr)
    try:
        assert b"serving\n" == await process.stdout.readline()
        yield process.stdout
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()
