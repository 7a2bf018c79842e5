import gc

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


async def test_garbage_is_collected_before_actors_are_evicted_and_not_at_every_check(monkeypatch) -> None:
    held, steps = [150, 90], []
    monkeypatch.setattr(gc, "collect", lambda: steps.append(("collect", held.pop(0))))
    watch = MemoryWatch(100, lambda: steps.append(("relieve", held[0])), used=lambda: held[0])

    watch.check()
    held[0] = 120
    watch.check()

    assert [("collect", 150), ("relieve", 120)] == steps


def test_process_memory_is_reported_and_below_the_default_limit() -> None:
    assert 1 << 20 < resident_bytes() < default_bytes_max()
