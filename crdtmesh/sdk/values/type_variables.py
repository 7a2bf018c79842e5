"""Type variables with defaults, so that both `ctx: Context` and `ctx: Context[ORSet[str]]` pass a type check."""

from typing import Any, TypeVar

StateT = TypeVar("StateT", default=Any)
AnswerT = TypeVar("AnswerT", default=Any)
