"""A stand-in for a payment provider. Replace it with your provider's client."""

from collections import Counter
from typing import Literal

Card = Literal["good", "flaky", "declined"]


class Provider:
    """Like a real provider, it charges only once for each idempotency key. It remembers that only in this process.

    Attributes:
        charges: the charged cents by key.
    """

    def __init__(self) -> None:
        self.charges: dict[str, int] = {}
        self._requests: Counter[str] = Counter()

    async def charge(self, card: Card, cents: int, *, key: str) -> bool:
        """Returns whether the payment was approved.

        Raises:
            ConnectionError: the response was lost, so the card may have been charged. A flaky card loses two responses.
        """
        if card == "declined":
            return False
        self.charges.setdefault(key, cents)
        self._requests[key] += 1
        if card == "flaky" and self._requests[key] <= 2:
            raise ConnectionError("the payment provider did not respond")
        return True


provider = Provider()
