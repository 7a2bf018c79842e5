"""Disks that hang or are full while their node keeps running: the fault, its progress check, and directed runs."""
