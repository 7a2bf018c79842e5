"""The demo: a scripted run of a trial cluster under load, then a comparison of all nodes' states."""
