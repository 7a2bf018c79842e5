"""Registers all cases by importing their modules."""

from tests.conformance.cases import callbacks, calls, crdts, http, opaque, registration, workflows
from tests.conformance.suite import CASES

__all__ = ["CASES", "callbacks", "calls", "crdts", "http", "opaque", "registration", "workflows"]
