"""What survives a machine's processes: its disk and its backups."""

from collections import Counter

import pytest

from crdtmesh.persistence.base import StoreMeta
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler, SeedStreams
from crdtmesh.testing.cluster.world.shapes import DiskShape
from simulations.world.machines import Machine


def test_disk_that_has_rotted_is_not_backed_up_and_the_last_copy_stays() -> None:
    scheduler = Scheduler()
    machine = Machine("a", 1, scheduler=scheduler, seeds=SeedStreams(1), counts=Counter(), shape=DiskShape())
    machine.disk.meta = StoreMeta(node="a", cluster="c")
    machine.disk.image.log.append(b"whole")
    machine.back_up()
    scheduler.run_until(SECOND_NS)
    machine.disk.image.log.append(b"later")
    assert machine.disk.flip_bit()
    machine.back_up()
    assert machine.restore()
    machine.disk.check()
    assert ([b"whole"], 0) == (machine.disk.image.log, machine.backed_up_ns)


def test_copy_of_a_disk_that_has_rotted_is_noticed_when_it_is_loaded() -> None:
    machines = [
        Machine(name, number, scheduler=Scheduler(), seeds=SeedStreams(1), counts=Counter(), shape=DiskShape())
        for number, name in enumerate("ab")
    ]
    machines[0].disk.image.log.append(b"whole")
    machines[0].disk.flip_bit()
    machines[1].disk.copy_of(machines[0].disk)
    with pytest.raises(CorruptRecord):
        machines[1].disk.check()
