"""An operator's commands about durable work: retry, drop, cancel, pause and resume.

Each command changes stored work; reports belong in `listing`.
"""
