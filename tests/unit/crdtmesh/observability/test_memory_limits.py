from pathlib import Path

import pytest

from crdtmesh.observability.memory_limits import memory_bytes

MB = 1 << 20
V2 = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate"
V1 = "33 32 0:30 {root} /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory"


def machine(folder: Path, *, groups: str, mount: str, limits: dict[str, str]) -> Path:
    """A folder that looks like the root of a machine."""
    files = {"proc/self/cgroup": groups, "proc/self/mountinfo": f"23 1 8:1 / / rw - ext4 /dev/sda1 rw\n{mount}\n"}
    for name, text in {**files, **{f"sys/fs/cgroup/{name}": f"{text}\n" for name, text in limits.items()}}.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return folder


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ({"system.slice/mesh.service/memory.max": "536870912", "system.slice/memory.max": "max"}, 512 * MB),
        ({"system.slice/mesh.service/memory.max": "max", "system.slice/memory.max": "268435456"}, 256 * MB),
        ({"system.slice/mesh.service/memory.max": "536870912", "system.slice/mesh.service/memory.high": "1048576"}, MB),
    ],
)
def test_smallest_limit_of_a_unit_and_its_slices_applies(tmp_path: Path, limits: dict[str, str], expected: int) -> None:
    groups = "0::/system.slice/mesh.service\n"
    assert expected == memory_bytes(machine(tmp_path, groups=groups, mount=V2, limits=limits))


def test_a_container_that_sees_itself_as_the_top_has_its_own_limit(tmp_path: Path) -> None:
    limits = {"memory.max": str(64 * MB)}
    assert 64 * MB == memory_bytes(machine(tmp_path, groups="0::/\n", mount=V2, limits=limits))
    assert 64 * MB == memory_bytes(machine(tmp_path, groups="0::/../else\n", mount=V2, limits=limits))


@pytest.mark.parametrize(
    ("root", "place"), [("/", "memory/docker/4f/"), ("/docker/4f", "memory/"), ("/docker", "memory/4f/")]
)
def test_cgroup_v1_limits_are_read_from_any_mount_point(tmp_path: Path, root: str, place: str) -> None:
    groups = "5:cpu,cpuacct:/\n4:memory:/docker/4f\n0::/\n"
    limits = {f"{place}memory.limit_in_bytes": str(128 * MB), "memory/memory.stat": "", "memory.max": "1"}
    if place != "memory/":
        limits["memory/memory.limit_in_bytes"] = "9223372036854771712"
    assert 128 * MB == memory_bytes(machine(tmp_path, groups=groups, mount=V1.format(root=root), limits=limits))


def test_limit_defaults_to_the_machine_memory(tmp_path: Path) -> None:
    assert memory_bytes(tmp_path) >= memory_bytes() > 0
