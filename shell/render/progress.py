"""A progress bar for long work."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from tqdm import tqdm

DELAY = 0.5
"""Work that ends within this many seconds shows no bar."""


@contextmanager
def progress_bar(label: str, unit: str = " rows", delay: float = DELAY) -> Iterator[Callable[[int, int | None], None]]:
    """Yield a function of the amount done and the total. It draws a bar if standard error is a terminal.

    Without a `unit`, the bar shows only a percentage.
    """
    form = None if unit else "{l_bar}{bar}| {elapsed}"
    with tqdm(
        desc=label, unit=unit, unit_scale=True, delay=delay, leave=False, disable=None, bar_format=form, miniters=0
    ) as bar:

        def report(done: int, total: int | None) -> None:
            bar.total = total
            bar.update(done - bar.n)

        yield report


def print_beside_bar(line: str) -> None:
    """Print a line of output. On a terminal it replaces the bar, which the next report draws again."""
    sys.stdout.write("\r\x1b[K" * sys.stdout.isatty() + line + "\n")
