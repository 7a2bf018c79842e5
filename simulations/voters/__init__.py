"""Runs with `voters_max`: their plans, their stops and outages, and the checks of the voter list."""
