"""Descriptions that are derived from declarations: JSON Schemas, TypeScript types, and the check of a release.

Nothing here runs during a call.
"""
