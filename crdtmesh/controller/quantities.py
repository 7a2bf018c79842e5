"""Kubernetes quantities, such as `500m` and `10Gi`. Pure."""

import math
import re
from fractions import Fraction
from typing import Final

_QUANTITY: Final = re.compile(r"(\+?(?:\d{1,30}\.?\d{0,30}|\.\d{1,30})(?:[eE][-+]?\d{1,2})?)([a-zA-Z]*)")
_FACTORS: Final = {
    "": Fraction(1),
    **{prefix: Fraction(1, 1000**power) for power, prefix in enumerate("mun", 1)},
    **{prefix: Fraction(1000**power) for power, prefix in enumerate("kMGTPE", 1)},
    **{f"{prefix}i": Fraction(1024**power) for power, prefix in enumerate("KMGTPE", 1)},
}


def thousandths(quantity: object) -> int | None:
    """Returns a quantity in thousandths, rounded up as Kubernetes rounds resources; None if it is not a quantity."""
    match = _QUANTITY.fullmatch(str(quantity).strip())
    if match is None or match[2] not in _FACTORS:
        return None
    number, unit = match.groups()
    return math.ceil(Fraction(number) * _FACTORS[unit] * 1000)
