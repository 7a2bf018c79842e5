"""`crdtmesh up` that counts the keys which it visits in its entry tables. The count is in a shared file."""

import mmap
import os
import runpy
from pathlib import Path

from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.replication.state.shards.sorted_keys import SortedKeys

COUNTER_VARIABLE = "VISITS_PATH"


def open_counter(path):
    """Returns a list-like view of the one number in the file."""
    with Path(path).open("r+b") as file:
        return memoryview(mmap.mmap(file.fileno(), 8)).cast("Q")


def count_visits(counter):
    def counting(method):
        def iterate(*arguments):
            for item in method(*arguments):
                counter[0] += 1
                yield item

        return iterate

    class Keys(dict):
        __iter__ = keys = counting(dict.__iter__)
        items = counting(dict.items)
        values = counting(dict.values)

    def take(table, name, number):
        _, type_name = name
        table._by_type.setdefault(type_name, Keys())
        original_take(table, name, number)

    original_take = ShardEntries._take
    between = counting(SortedKeys.between)
    ShardEntries._take = take
    SortedKeys.starting_at = counting(SortedKeys.starting_at)
    SortedKeys.between = lambda *arguments: list(between(*arguments))


if __name__ == "__main__":
    count_visits(open_counter(os.environ[COUNTER_VARIABLE]))
    runpy.run_module("crdtmesh.cli", run_name="__main__")
