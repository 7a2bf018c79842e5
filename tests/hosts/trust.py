"""Creates a mesh's authority, node certificates and gossip key with the same commands that a user runs.

The authority's key stays in the folder. All hosts share that folder, and each reads its own certificate from it.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path


async def make_identity(folder: Path, cluster: str, nodes: Sequence[str]) -> tuple[str, ...]:
    """Creates the authority, the node certificates and the gossip key of a cluster.

    Returns:
        The arguments with which `crdtmesh up` finds these files.

    Raises:
        RuntimeError: a command failed. The message includes its output.
    """
    place = ("--cluster", cluster, "--identity-dir", str(folder))
    await _crdtmesh("certs", "init", *place)
    await asyncio.gather(*(_crdtmesh("certs", "issue", node, *place) for node in nodes))
    return ("--identity-dir", str(folder))


async def _crdtmesh(*arguments: str) -> None:
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "crdtmesh.cli", *arguments),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
    )
    _, said = await process.communicate()
    if process.returncode != 0:
        raise RuntimeError(f"crdtmesh {' '.join(arguments)}: {said.decode(errors='replace').strip()}")
