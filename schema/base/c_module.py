"""``c_calls.c`` where it was built (docs/compiled.md), else None."""

from importlib import import_module
from typing import Any

# Any: mypyc leaves out what it takes for unreachable, and a compiled build may lack this module too.
c_calls: Any
try:
    c_calls = import_module("exdbsql.schema.c_calls")
except ImportError:
    c_calls = None
