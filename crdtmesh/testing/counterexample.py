"""The failure that the searching test kits raise."""

import textwrap


class Counterexample(AssertionError):
    """`check_actor` or a `simulated` test has found a history after which the test's claim does not hold.

    Attributes:
        story: the whole history. That of `check_actor` consists of Python statements, which a test can run.
        seed: the seed of a simulated test; None for `check_actor`.
    """

    def __init__(self, story: str, message: str = "", seed: int | None = None) -> None:
        indented = textwrap.indent(story, "    ")
        super().__init__(message or f"the invariant does not hold after this history:\n\n{indented}")
        self.story = story
        self.seed = seed
