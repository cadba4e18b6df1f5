"""A progress bar for long work."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from tqdm import tqdm

DELAY = 0.5
"""Work that ends within this many seconds shows no bar."""


@contextmanager
def progress_bar(label: str, unit: str = " rows", delay: float = DELAY) -> Iterator[Callable[[int, int | None], None]]:
    """Yield a function of the amount done and the total. It draws a bar if standard error is a terminal."""
    with tqdm(desc=label, unit=unit, unit_scale=True, delay=delay, leave=False, disable=None) as bar:

        def report(done: int, total: int | None) -> None:
            bar.total = total
            bar.update(done - bar.n)

        yield report
