"""The type variable for the elements of states and handles. It defaults to `Any`, so `ORSet` alone is valid."""

from typing import Any, TypeVar

T = TypeVar("T", default=Any)
