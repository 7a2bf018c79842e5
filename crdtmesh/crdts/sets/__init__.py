"""Sets: grow-only, two-phase, add-wins and remove-wins. All are built on `core.keyed_dots`."""
