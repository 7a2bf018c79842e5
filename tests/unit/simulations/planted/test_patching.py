"""Each planted bug still matches the code that it patches."""

import pytest

from simulations.planted.mutations import BUGS
from simulations.planted.patching import Patch, Plant


class Shop:
    """Something to patch."""

    def sell(self, item: str, *, price: int = 0) -> str:
        """Names what was sold."""
        return f"{item} {price}"


@pytest.mark.parametrize("plant", [each.plant for each in BUGS], ids=lambda plant: plant.__name__)
def test_each_bug_can_be_planted(plant: Plant) -> None:
    patch = Patch()
    try:
        plant(patch)
    finally:
        patch.undo()


def test_function_that_its_callers_can_not_call_is_refused() -> None:
    patch = Patch()
    with pytest.raises(TypeError, match=r"does not fit Shop\.sell: got an unexpected keyword argument 'price'"):
        patch.setattr(Shop, "sell", lambda self, item: item)
    assert "milk 2" == Shop().sell("milk", price=2)
