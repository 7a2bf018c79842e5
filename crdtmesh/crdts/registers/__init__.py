"""Registers, which differ in the concurrent writes that they keep: last, first, greatest, least, or all."""
