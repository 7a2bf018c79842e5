"""The priority queue of calls and jobs."""

import random

from crdtmesh.common.keyed_heap import KeyedHeap


def test_heap_agrees_with_a_sorted_dict_when_keys_are_removed_and_put_again():
    rng, heap, ranks = random.Random(1), KeyedHeap(), {}
    for _ in range(5_000):
        key, rank, step = rng.randrange(30), rng.randrange(6), rng.random()
        if step < 0.6:
            heap.put(key, rank)
            ranks[key] = rank
        elif step < 0.97:
            heap.remove(key)
            ranks.pop(key, None)
        else:
            due = [each for at, each in sorted((at, each) for each, at in ranks.items()) if at <= rank][:3]
            assert due == heap.pop_due(rank, 3)
            ranks = {each: at for each, at in ranks.items() if each not in due}
        assert min(((at, each) for each, at in ranks.items()), default=None) == heap.first()
        assert sorted(ranks) == sorted(heap.front(1_000))


def test_stale_items_behind_the_first_key_do_not_accumulate():
    heap = KeyedHeap()
    heap.put(-1, 0)
    for number in range(1_000):
        heap.put(number, 1)
        heap.remove(number)
        heap.put(-2, number + 1)
    assert (2, 0) == (len(heap), heap.next_due())
    assert 100 > len(heap._items)
