"""Adds a range of generated applications to the simulator's record, under the same rules."""

from collections.abc import Iterable
from dataclasses import replace

from simulations.runs.record import APPLICATIONS, RecordedRange, read_record, require_fresh, write_record
from simulations.runs.results import ROOT, origin
from simulations.runs.run import RunOptions


class Recording:
    """One range in the record. It is saved while it runs, so an abandoned range is listed too.

    Raises:
        ValueError: the code is not committed, or a seed has run before.
    """

    def __init__(self, first_seed: int, planned: int) -> None:
        found = origin(RunOptions())
        if not found.is_clean:
            raise ValueError("the product has changes that are not committed; a record names a commit")
        require_fresh(read_record(ROOT), range(first_seed, first_seed + max(planned, 1)), found, of_applications=True)
        self._range = RecordedRange(
            commit=found.commit,
            size=APPLICATIONS,
            first_seed=first_seed,
            seeds=0,
            planned=planned,
            is_compiled=found.is_compiled,
        )

    def save(self, count: int, failed_seeds: Iterable[int]) -> None:
        failures = dict.fromkeys(map(str, failed_seeds), "")
        # The simulator may have added a range since the last save.
        others = [each for each in read_record(ROOT) if each != self._range]
        self._range = replace(self._range, seeds=count, failures=failures)
        write_record(ROOT, [*others, self._range])
