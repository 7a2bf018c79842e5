"""Type variables with defaults, so that both `ctx: Context` and `ctx: Context[ORSet[str]]` pass a type check."""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from typing_extensions import TypeVar  # `typing` supports defaults only from Python 3.13

    StateT = TypeVar("StateT", default=Any)
    AnswerT = TypeVar("AnswerT", default=Any)
else:
    from typing import TypeVar

    StateT = TypeVar("StateT")
    AnswerT = TypeVar("AnswerT")
