"""The values that the counters must have, computed from the acknowledged increments."""

from __future__ import annotations

from benchmarks.beside_pekko.node import Load


class Ledger:
    """The expected values of the counters of each prefix, by the counter's number."""

    def __init__(self) -> None:
        self._values: dict[str, list[int]] = {}

    def values(self, prefix: str) -> list[int]:
        """Returns a copy of the expected values."""
        return list(self._values.get(prefix, ()))

    def record(self, load: Load, increments: int) -> None:
        """Adds the first increments of a load."""
        values = self._values.setdefault(load.prefix, [])
        values += [0] * (load.keys - len(values))
        rotations, rest = divmod(increments, load.keys)
        for number in range(load.keys):
            values[number] += (rotations + (number < rest)) * load.amount_for(number)
