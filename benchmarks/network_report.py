"""Prints and saves the results of a benchmark with network clients."""

import os
import platform
from collections.abc import Iterable
from itertools import chain
from pathlib import Path


def report(title: str, method: str, tables: Iterable[Iterable[str]], output: Path | None) -> None:
    """Print each line of the Markdown tables when it is ready, and write the whole page to `output`."""
    machine = f"Clients and servers share {os.cpu_count()} {platform.machine()} cores."
    lines = [f"# {title}\n", method, f"{machine} Python {platform.python_version()}."]
    for line in chain.from_iterable(tables):
        print(line, flush=True)
        lines.append(line)
    if output:
        output.write_text("\n".join(lines) + "\n")
