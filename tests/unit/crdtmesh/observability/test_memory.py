from crdtmesh.observability.memory import MemoryWatch, default_bytes_max, resident_bytes


async def test_relief_is_requested_only_while_memory_is_above_the_limit() -> None:
    held = [150, 120, 90]
    asked: list[int] = []

    def relieve() -> int:
        asked.append(held.pop(0))
        return 1

    watch = MemoryWatch(100, relieve, used=lambda: held[0])
    for _ in range(3):
        watch.check()

    assert [150, 120] == asked
    assert 2 == watch.count


def test_process_memory_is_reported_and_below_the_default_limit() -> None:
    assert 1 << 20 < resident_bytes() < default_bytes_max()
