"""The version of the package. Reading it with `importlib.metadata` would slow down every start."""

from typing import Final

PACKAGE_VERSION: Final = "0.5.0"
"""A test compares it with pyproject.toml."""
