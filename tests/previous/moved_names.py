"""A pytest plugin that puts moved internal names back, so that the test files which import them still run."""

from crdtmesh.sdk.entries import table, tables

tables.COLUMNS_MAX = table.COLUMNS_MAX
