"""Makes an unknown name in double quotes an error. SQLite would take it for text, but not in backticks."""

import re
from typing import Final

from crdtmesh.common.sqlite_values import TOKEN

QUOTES_HINT: Final = "double quotes are for names, and single quotes for text"


def with_backticks(sql: str) -> str:
    """Returns a query whose double-quoted names are in backticks."""
    return TOKEN.sub(_in_backticks, sql)


def _in_backticks(match: re.Match[str]) -> str:
    word = match[0]
    if len(word) > 1 and word.startswith('"'):
        return "`" + word[1:-1].replace('""', '"').replace("`", "``") + "`"
    return word
