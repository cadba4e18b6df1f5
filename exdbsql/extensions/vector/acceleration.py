"""Imports NumPy on first need. Results are the same without it."""

from functools import cache
from importlib import import_module
from typing import Any


@cache
def numpy() -> Any:
    """The module, or None if the extra ``vector`` is not installed."""
    try:
        return import_module("numpy")
    except ImportError:
        return None
