"""Suggestions for misspelt names in error messages."""

import difflib
from collections.abc import Iterable


def nearest(word: str, known: Iterable[str]) -> str:
    """Returns a hint that suggests the closest known word, ignoring case, or else lists all known words."""
    words = sorted(known)
    folded = {each.casefold(): each for each in words}
    close = difflib.get_close_matches(word.casefold(), folded, n=1, cutoff=0.5)
    return f"did you mean {folded[close[0]]!r}?" if close else f"known: {', '.join(words) or 'none'}"
