"""The three measures of similarity. Each is the ratio of shared trigrams to all trigrams, rounded to a real."""

from collections.abc import Iterable, Sequence
from itertools import chain, islice
from struct import Struct
from typing import Final

from exdbsql.extensions.pg_trgm.trigrams import by_word, trigrams
from exdbsql.schema.base.caches import text_cache
from exdbsql.schema.base.preemption import give_way, preempted

_REAL: Final = Struct("f")

_recent: Final = text_cache(32)(trigrams)
"""One operand is usually the same for all rows."""


def as_real(number: float) -> float:
    """The nearest value of type real."""
    rounded: float = _REAL.unpack(_REAL.pack(number))[0]
    return rounded


def similarity(left: str, right: str) -> float:
    """The similarity of two whole texts."""
    first, second = _recent(left), _recent(right)
    shared = len(first & second)
    return as_real(shared / (len(first) + len(second) - shared)) if shared else 0.0


def word_similarity(wanted: str, text: str) -> float:
    """The greatest similarity of `wanted` to a run of trigrams in `text`."""
    return _best_extent(_recent(wanted), text, is_strict=False)


def strict_word_similarity(wanted: str, text: str) -> float:
    """The greatest similarity of `wanted` to a run of whole words in `text`."""
    return _best_extent(_recent(wanted), text, is_strict=True)


def _best_extent(wanted: set[str], text: str, *, is_strict: bool) -> float:
    """Extend a window group by group, and drop groups at its start whenever that raises the similarity.

    The search is greedy, like PostgreSQL's, so both find the same extent.
    """
    words = by_word(text)
    matching = [at for at, is_apart in enumerate(map(wanted.isdisjoint, words)) if not is_apart]
    if not matching:
        return 0.0
    words = words[matching[0] : matching[-1] + 1]
    groups: Iterable[Sequence[str]] = words if is_strict else zip(chain.from_iterable(words))
    window: dict[str, int] = {}  # the last group of each trigram, in ascending order
    best, shared = 0.0, 0
    for number, group in enumerate(groups):
        may_end = is_strict or group[0] in wanted
        if window or may_end:
            for trigram in group:
                shared += window.pop(trigram, None) is None and trigram in wanted
                window[trigram] = number
        if shared == len(window):  # Dropping can only lower the similarity.
            best = max(best, shared / len(wanted))
        elif may_end and shared:
            ratio, dropped, shared = _best_start(wanted, window, shared)
            best = max(best, ratio)
            for trigram in list(islice(window, dropped)):
                del window[trigram]
            if preempted:
                give_way()
    return as_real(best)


def _best_start(wanted: set[str], window: dict[str, int], shared: int) -> tuple[float, int, int]:
    """The greatest similarity of an end of the window, the number of trigrams before that end, and its shared ones."""
    best, previous, total = (0.0, 0, shared), -1, len(wanted) + len(window)
    for dropped, (trigram, number) in enumerate(window.items()):
        if number != previous and (ratio := shared / (total - dropped - shared)) > best[0]:
            best = ratio, dropped, shared
        previous = number
        shared -= trigram in wanted
    return best
