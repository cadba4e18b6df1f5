"""Loads the optional C extension ``c_calls.c`` (docs/compiled.md). The result is None if it was not built."""

from importlib import import_module
from typing import Any

# Any: mypyc leaves out what it takes for unreachable, and a compiled build may lack this module too.
c_calls: Any
try:
    c_calls = import_module("exdbsql.schema.c_calls")
except ImportError:
    c_calls = None
