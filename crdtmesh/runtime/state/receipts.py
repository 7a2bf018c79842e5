"""Receipts: the records by which an opaque state applies another mesh's durable call exactly once.

They do for a remote call what pins do for a local one (`turns.deduplication.task_pins`), but only the sender knows when
a call has been removed. `durable.delivery.sites.site_calls` is the side of the sending mesh, the *site*, and
`turns.deduplication.site_receipts` the other.

1. A turn stores the call's *receipt* in the value that it writes. A call whose receipt is stored is not run again.
2. Once its own majority has stored the call's removal, the site *confirms* the receipt with a later call to the same
   actor. That call's write drops the receipt, and becomes the site's *mark*.
3. A call without a stored receipt runs only if its attempt cannot predate a confirmation: the process that set the mark
   made it afterwards, or its node has caught up with its majority since it learned of the mark. Otherwise:

       n1 is partitioned with a copy of call c. n0 delivers c, removes it and confirms it. n1 then delivers c.

4. A call is refused if rule 3 forbids it, or if its site has too many receipts. The refusal has the mark and some of
   the receipts. The site catches up, and confirms those whose calls it has removed, which repairs lost confirmations.

Receipts are stored in a tag of plain text. Each site has a line:

    SITE GENERATION MARK RECEIPT RECEIPT ...

A receipt is listed twice if its turn had a pipe or forward.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.common.sites import caller_of, short_hash

RECEIPTS_MAX: Final = 1_024
"""The most receipts of one site in one state: 19 KiB. A site with a majority leaves about a hundred unconfirmed."""

CROWDED_CHARS: Final = 1 << 20
CROWDED_RECEIPTS_MAX: Final = 32
"""While a state's receipts exceed `CROWDED_CHARS`, a site may add one only if it has fewer than this number.

A value is limited to 3 MiB. The lower limit slows all sites down, and stops none that confirms its calls.
"""

MESHES_MAX: Final = 256
"""The most sites with receipts in one state that share a caller's name. Further sites have only operation ids."""

CONFIRMED_MAX: Final = 128
"""The most receipts that one call confirms."""

LISTED_MAX: Final = 40
"""The most receipts in one refusal, whose JSON is limited to 1,024 characters."""

CALL_CHARS: Final = 16
"""The first digits of a receipt identify the call. The last two stand for the node that sent it."""

NO_MARK: Final = "-"

_RECEIPT: Final = "[0-9a-f]{18}"
_MARK: Final = r"[0-9a-f]{16}\.[0-9]{1,18}"
_ATTEMPT: Final = re.compile(rf"{_RECEIPT} {_MARK} (?:-|{_MARK})(?: {_RECEIPT}){{0,{CONFIRMED_MAX}}}")
_LISTING: Final = re.compile(rf"(?:-|{_MARK})(?: {_RECEIPT}){{0,{LISTED_MAX}}}")
_LINE: Final = re.compile(rf"\S+ [0-9]{{1,18}} (?:-|{_MARK})(?: {_RECEIPT})*")


class Attempt(NamedTuple):
    """What a site sends with an attempt of a durable call.

    Attributes:
        receipt: identifies the call.
        serial: `PROCESS.NUMBER`, where the number grows with each attempt that the sending process makes.
        known_mark: the last mark of the target after which the sending node has caught up.
        confirmed: the receipts that the target may drop.
    """

    receipt: str
    serial: str
    known_mark: str = NO_MARK
    confirmed: tuple[str, ...] = ()

    def encoded(self) -> str:
        """Returns the value of `RECEIPT_METADATA`."""
        return " ".join([self.receipt, self.serial, self.known_mark, *self.confirmed])


def parse_attempt(text: str) -> Attempt | None:
    """Parses a value of `RECEIPT_METADATA`. Returns None if it is malformed."""
    if not _ATTEMPT.fullmatch(text):
        return None
    receipt, serial, known_mark, *confirmed = text.split()
    return Attempt(receipt, serial, known_mark, tuple(confirmed))


class ReceiptsOfSite(NamedTuple):
    """The receipts of one site in one state.

    Attributes:
        mark: the serial of the last attempt that dropped a receipt.
    """

    mark: str = NO_MARK
    receipts: tuple[str, ...] = ()

    def has_applied(self, attempt: Attempt) -> bool:
        """Whether the call has a receipt."""
        return f" {attempt.receipt[:CALL_CHARS]}" in " " + " ".join(self.receipts)

    def has_route(self, attempt: Attempt) -> bool:
        """Whether the call was applied by a turn that had a pipe or forward."""
        return [receipt[:CALL_CHARS] for receipt in self.receipts].count(attempt.receipt[:CALL_CHARS]) > 1

    def is_outdated(self, attempt: Attempt) -> bool:
        """Whether an attempt may be of a call whose receipt was confirmed and dropped."""
        if self.mark in (NO_MARK, attempt.known_mark):
            return False
        process, _, number = attempt.serial.partition(".")
        marking_process, _, marking_number = self.mark.partition(".")
        return process != marking_process or int(number) <= int(marking_number)

    def after(self, attempt: Attempt, *, has_route: bool = False) -> ReceiptsOfSite:
        """Returns the record once an attempt has been applied."""
        confirmed = {receipt[:CALL_CHARS] for receipt in attempt.confirmed}
        remaining = [receipt for receipt in self.receipts if receipt[:CALL_CHARS] not in confirmed]
        added = [attempt.receipt] * (2 if has_route else 1)
        return ReceiptsOfSite(
            attempt.serial if len(remaining) < len(self.receipts) else self.mark, (*remaining, *added)
        )

    def listing(self, attempt: Attempt) -> str:
        """Returns the mark and some receipts, for a refusal. Different attempts get different receipts."""
        pages = len(self.receipts) // LISTED_MAX + 1
        page = int(short_hash(attempt.serial), 16) % pages
        return " ".join([self.mark, *self.receipts[page::pages]])


def parse_listing(listing: object) -> ReceiptsOfSite | None:
    """Parses a result of `ReceiptsOfSite.listing`. Returns None for anything else."""
    if not isinstance(listing, str) or not _LISTING.fullmatch(listing):
        return None
    mark, *receipts = listing.split()
    return ReceiptsOfSite(mark, tuple(receipts))


def record_in(stored: str, site: str) -> ReceiptsOfSite | None:
    """Returns a site's record in a state's tag; None if it has none, and may not get one (`MESHES_MAX`)."""
    line = _line_of(stored, site)
    if not _LINE.fullmatch(line):
        return ReceiptsOfSite() if stored.count(f"\n{caller_of(site)}-") < MESHES_MAX else None
    _, _, mark, *receipts = line.split()
    return ReceiptsOfSite(mark, tuple(receipts))


def with_record(stored: str, site: str, record: ReceiptsOfSite, generation: int) -> str:
    """Returns a state's tag with a new record for a site. For `generation`, see `without_forgotten`."""
    line = _line_of(stored, site)
    others = stored.replace(f"\n{line}", "", 1) if line else stored
    return f"{others}\n{site} {generation} {record.mark} {' '.join(record.receipts)}"


def _line_of(stored: str, site: str) -> str:
    start = stored.find(f"\n{site} ")
    return "" if start < 0 else stored[start + 1 :].partition("\n")[0]


def receipts_in(stored: str) -> list[tuple[str, str]]:
    """Returns each receipt in a state's tag, as (site, receipt)."""
    lines = [line.split() for line in stored.split("\n") if _LINE.fullmatch(line)]
    return [(site, receipt) for site, _, _, *receipts in lines for receipt in receipts]


def has_caller(stored: str, caller: str) -> bool:
    """Whether a state's tag has a record of a site whose name has this hash."""
    return f"\n{caller}-" in stored


def without_forgotten(stored: str, generations: Mapping[str, int]) -> str:
    """Returns a state's tag without the records that were written before their caller was forgotten.

    Args:
        generations: for each forgotten caller, how often it was forgotten.
    """
    for caller, generation in generations.items():
        if has_caller(stored, caller):
            for line, written in re.findall(rf"(\n{caller}-\S+ ([0-9]{{1,18}}) .*)", stored):
                if int(written) < generation:
                    stored = stored.replace(line, "", 1)
    return stored
