"""Pauses in long loops."""

import pytest

from crdtmesh.crdts.core.gil_yield import with_pauses


@pytest.mark.parametrize("count", [0, 1, 256, 257, 512, 1_000])
def test_each_item_is_yielded_once_in_order(count: int) -> None:
    squares = {number: number**2 for number in range(count)}
    assert list(squares.items()) == list(with_pauses(squares.items()))
