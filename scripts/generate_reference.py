"""Generates `docs/reference/` and the simulator's page in `docs/internals/`. A test checks that they are current.

    make reference

The text comes from `--help`, from docstrings and from tables in the code, so nothing is written twice.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
sys.path.append(str(ROOT))  # for `simulations` and `tests`, which are not installed

from reference.actor_host import actor_host  # noqa: E402
from reference.commands import commands, settings  # noqa: E402
from reference.contracts import contracts  # noqa: E402
from reference.data_types import data_types  # noqa: E402
from reference.durable_work import durable_work  # noqa: E402
from reference.evidence import evidence  # noqa: E402
from reference.http import http  # noqa: E402
from reference.instance_expiry import instance_expiry  # noqa: E402
from reference.membership import membership  # noqa: E402
from reference.metrics import metrics  # noqa: E402
from reference.overload import overload  # noqa: E402
from reference.platforms import platforms  # noqa: E402
from reference.python_sdk import python_sdk, python_states  # noqa: E402
from reference.retries import retries  # noqa: E402
from reference.rules import rules  # noqa: E402
from reference.services import services  # noqa: E402
from reference.simulator import simulator  # noqa: E402
from reference.sites import sites  # noqa: E402
from reference.spawn import spawn  # noqa: E402
from reference.storage import storage  # noqa: E402
from reference.value_rules import value_rules  # noqa: E402
from reference.views import views  # noqa: E402
from reference.voters import voters  # noqa: E402
from reference.warnings import warnings  # noqa: E402

TARGET: Final = ROOT / "docs" / "reference"


def pages() -> dict[str, str]:
    """Returns the text of each reference page, by its path relative to the folder."""
    made = {
        "settings.md": ("Settings", settings),
        "commands.md": ("Commands", commands),
        "python.md": ("Python SDK", python_sdk),
        "python-states.md": ("Python state classes", python_states),
        "values.md": ("Rare cases of values", value_rules),
        "contracts.md": ("Rare cases of contracts", contracts),
        "views.md": ("SQL views", views),
        "durable-work.md": ("Rare cases of durable work", durable_work),
        "retries.md": ("Rare cases of retries", retries),
        "instance-expiry.md": ("Expiry of instances", instance_expiry),
        "grpc.md": ("gRPC services", services),
        "http.md": ("JSON over HTTP", http),
        "membership.md": ("Gossip library API", membership),
        "warnings.md": ("Warnings in the log", warnings),
        "metrics.md": ("Metrics", metrics),
        "overload.md": ("Overload", overload),
        "storage.md": ("Rare cases of storage", storage),
        "sites.md": ("Calls between clusters", sites),
        "platforms.md": ("Platforms", platforms),
        "voters.md": ("Rare cases of voters", voters),
        "spawn.md": ("Rare cases of Spawn", spawn),
        "actor-host.md": ("ActorHost fields", actor_host),
        "rules.md": ("Protocol rules", rules),
        "../internals/simulator.md": ("Simulator faults and checks", simulator),
        "evidence.md": ("Simulation record, attacks and anomalies", evidence),
    }
    note = "Generated from the code by `scripts/generate_reference.py`.\n"
    return {name: f"# {title}\n\n{note}\n{text().strip()}\n" for name, (title, text) in made.items()} | {
        f"types/{name}": text for name, text in data_types().items()
    }


if __name__ == "__main__":
    folder = Path(sys.argv[1]) if len(sys.argv) > 1 else TARGET
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for name, text in pages().items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
