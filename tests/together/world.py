"""The shop's mesh and the head office, with the model that predicts them and the operator's procedures."""

from __future__ import annotations

import asyncio
import itertools
import random
from dataclasses import dataclass
from pathlib import Path

from tests.together.findings import Finding, until
from tests.together.machines import Machine
from tests.together.model import Model, Release
from tests.together.nursery import Nursery

MACHINES_MIN = 3
MACHINES_MAX = 4
VOTERS_MAX = 3


@dataclass(frozen=True)
class Versions:
    """Attributes:
    previous: None if the git history lacks it, or if it is the version under test.
    is_previous_tested: the version under test lacks the newer commands, so they are skipped.
    """

    tested: Nursery
    previous: Nursery | None
    can_hang_disks: bool
    is_previous_tested: bool


@dataclass(frozen=True)
class Backup:
    file: Path
    model: Model


async def voters_at(machine: Machine) -> set[str]:
    return {*(await machine.client.status()).majority.voters}


class World:
    """Attributes:
    machines: the members. The first one has the CA's key, and is never lost.
    callers: the release whose names the clients use.
    is_old: a member runs the previous version, whose known faults are not looked for.
    is_limited: the machines start with `voters_max`, and the first one is a preferred voter.
    findings: those that did not end the step at once.
    """

    def __init__(self, folder: Path, versions: Versions) -> None:
        self.folder, self.versions = folder, versions
        self.model = Model()
        self.callers = Release()
        self.random = random.Random(0)
        self.machines: list[Machine] = []
        self.office = Machine(folder / "office", "office", versions.tested)
        self.backup: Backup | None = None
        self.is_old = False
        self.is_limited = False
        self.findings: list[Finding] = []
        self.numbers = itertools.count(1)
        self._all = [self.office]

    @property
    def first(self) -> Machine:
        return self.machines[0]

    @property
    def has_new_commands(self) -> bool:
        return not (self.is_old or self.versions.is_previous_tested)

    def serving(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.is_serving]

    def others(self, machine: Machine) -> list[Machine]:
        return [other for other in self.machines if other is not machine]

    async def open(self, *, is_old: bool) -> None:
        self.is_old = is_old
        self.model.release = Release(has_offline_work=self.has_new_commands)
        self.machines.append(self._new_machine())
        await self.first.run("certs", "init")
        await self.first.run("certs", "issue")
        await asyncio.gather(self.start(self.office), self.start(self.first))
        await asyncio.gather(*(self.add() for _ in range(MACHINES_MIN - 1)))
        await self.agree_on_voters()

    async def close(self) -> None:
        for machine in self._all:
            await machine.kill()
            await machine.client.close()

    async def start(self, machine: Machine, *flags: str) -> None:
        arguments = []
        if machine is not self.office:
            arguments = [f"--remote=office={self.office.grpc}"]
            arguments += [f"--join={other.gossip}" for other in self.others(machine)]
            if self.is_limited:
                arguments += [f"--voters-max={VOTERS_MAX}", *["--voter-preferred"] * (machine is self.first)]
        await machine.start(self.model.release, [*arguments, *flags])

    async def add(self) -> None:
        machine = self._new_machine()
        await self.invite(machine)
        self.machines.append(machine)
        await self.start(machine)

    async def invite(self, machine: Machine) -> None:
        invitation = await self.first.run("invite", machine.name)
        await machine.run("join", invitation["token"])

    async def agree_on_voters(self) -> None:
        async def check() -> None:
            voters = {each.name for each in self.machines}
            if self.is_limited:
                voters &= await voters_at(self.first)
                assert VOTERS_MAX == len(voters), f"the running voters are {voters}"
                assert self.first.name in voters, f"the preferred machine is not among {voters}"
            for machine in self.machines:
                majority = (await machine.client.status()).majority
                assert voters == {*majority.voters}, f"{machine.name}: {majority}"
                assert ((), False) == (majority.missing, majority.is_lost), f"{machine.name}: {majority}"

        await until("voters", check)

    def _new_machine(self) -> Machine:
        nursery = self.versions.previous if self.is_old else self.versions.tested
        self._all.append(Machine(self.folder / f"till{len(self._all)}", "shop", nursery))
        return self._all[-1]
