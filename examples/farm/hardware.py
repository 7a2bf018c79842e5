"""A stand-in for the valves and sensors of one gateway. Replace it with your drivers."""

import logging

_LOG = logging.getLogger(__name__)


class Hardware:
    """Setting a valve is idempotent, as it must be, because a handler may run again after a crash."""

    def set_valve(self, zone: str, *, is_open: bool) -> None:
        """Opens or closes a zone's valve."""
        _LOG.warning("the valve of %s is %s", zone, "open" if is_open else "closed")

    def moisture(self, zone: str) -> float:
        """Returns the soil's moisture in percent."""
        return 31.5


hardware = Hardware()
