"""Counters: grow-only, increment and decrement, with exact resets, and bounded below by zero."""
