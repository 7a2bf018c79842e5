"""Generates the Python, Go and TypeScript code of a contract, for the command line.

A running node does not import it.
"""
