"""Tells the path of a schema from its text, without loading a parser."""

import os
from pathlib import Path


def is_path(source: str | Path) -> bool:
    """Whether a source names a file, as opposed to being SQL text."""
    if isinstance(source, Path):
        return True
    if "\n" in source:
        return False
    ends_in_comment = "--" in source and any(mark in source.partition("--")[0] for mark in ";(")
    is_file = os.path.isfile(source)
    return is_file or (source.lower().endswith(".sql") and not ends_in_comment)
