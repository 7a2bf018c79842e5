"""The format of a published figure."""


def number(value: float) -> str:
    """Formats a figure with three significant digits, without an exponent."""
    shown = rounded(value)
    return f"{shown:,.0f}" if abs(shown) >= 100 else f"{shown:g}"


def rounded(value: float) -> float:
    """Returns a figure as it is printed."""
    return float(f"{value:.3g}")
