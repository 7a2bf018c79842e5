"""Runs the stories of `check_actor`, as a user does who pastes one into a test."""

import asyncio
import textwrap

import pytest
from google.protobuf import text_format

from crdtmesh.sdk import SoldOut
from crdtmesh.testing import Replicas


def replay(story, module):
    """Runs a story as the body of a test, and returns its last expression."""
    *statements, last = story.splitlines()
    body = textwrap.indent("\n".join([*statements, f"    return {last.strip()}"]), "    ")
    names = {**vars(module), "SoldOut": SoldOut, "Replicas": Replicas, "pytest": pytest, "text_format": text_format}
    exec(f"async def test():\n{body}", names)
    return asyncio.run(names["test"]())
