"""Converts between protobuf messages and the values of the runtime."""
