"""Which runs have ended without an heir, according to the lists that the members write."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.rights.run_owners import DISKS_KEY, Disk, RunOwners, listing, read_disks
from tests.unit.crdtmesh.node.rights.counter_rights_helpers import engines

OLD, LATER, NEW, OFFICE, UNLISTED = (f"{number:032x}" for number in range(1, 6))
OFFICE_DISK = Disk("office", "o1", (OFFICE,))
TILL = Disk("till", "t1", (OLD, LATER))
REPLACED = TILL._replace(start="")
BOTH = ("office", "till")


@pytest.mark.parametrize(
    ("disks", "enrolled", "starts", "ended"),
    [
        ([TILL], BOTH, {}, set()),
        ([TILL], BOTH, {"till": "t1"}, {NEW, UNLISTED}),
        ([TILL], BOTH, {"till": "t2"}, set()),
        ([], BOTH, {"till": "t1"}, set()),
        ([TILL], ["office"], {}, {OLD, LATER, NEW, UNLISTED}),
        ([TILL], ["office"], {"till": "t1"}, {NEW, UNLISTED}),
        ([REPLACED, Disk("till", "t2", (NEW,))], BOTH, {}, {OLD, LATER}),
        ([REPLACED, Disk("till", "t2", (OLD, NEW))], BOTH, {}, {LATER}),
        ([REPLACED, Disk("till", "t2", (NEW,))], BOTH, {"till": "t1"}, set()),
        ([REPLACED, Disk("till", "", (NEW,))], BOTH, {}, set()),
    ],
    ids=[
        *("off", "all running", "list of the new run is late", "unlisted disk", "removed", "removed but running"),
        *("replaced and off", "restored", "original still runs", "two disks marked each other"),
    ],
)
def test_run_has_ended_only_if_no_member_can_own_it(
    disks: list[Disk], enrolled: list[str], starts: dict[str, str], ended: set[str]
) -> None:
    owners = RunOwners([OFFICE_DISK, *disks], enrolled, {"office": "o1", **starts})
    assert ended == set(filter(owners.has_ended, (OLD, LATER, NEW, OFFICE, UNLISTED)))


async def test_restart_replaces_the_list_of_its_disk_and_a_new_disk_marks_it() -> None:
    replica = engines("till")["till"].replica

    def start(disk: Disk) -> set[Disk]:
        replica.update(DISKS_KEY, listing(disk, read_disks(replica)), ticket=None, wall_ms=1_000)
        assert [] == listing(disk, read_disks(replica))
        return set(read_disks(replica))

    start(Disk("till", "t0", (OLD,)))
    assert {TILL} == start(TILL)
    assert {REPLACED, Disk("till", "t2", (NEW,))} == start(Disk("till", "t2", (NEW,)))


@pytest.mark.parametrize("value", [None, 7, [], ["till", "t1", b""], ["till", 1, b"x"], ["till", "t1", "runs"]])
async def test_malformed_list_is_ignored(value: object) -> None:
    replica = engines("till")["till"].replica
    replica.update(DISKS_KEY, [Operation("put", (OLD, value))], ticket=None, wall_ms=1_000)
    assert [] == read_disks(replica)
