"""The functions and operators of pg_trgm.

Each of the three measures of similarity is the ratio of shared trigrams to all trigrams, rounded to a real. The word
measures extend a window over the text, and drop its start whenever that raises the similarity. This search is greedy,
like PostgreSQL's, so both find the same extent.
"""

from collections.abc import Callable
from dataclasses import replace
from itertools import chain, dropwhile, islice
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.pg_trgm import STRICT_THRESHOLD, THRESHOLD, WORD_THRESHOLD
from exdbsql.extensions.pg_trgm.trigrams import by_word, shown, trigrams
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.sql_types import BOOLEAN, REAL, TEXT, array_of
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.float_digits import as_real

_TEXTS: Final = (TEXT, TEXT)
_OPERATORS: Final = {
    "similarity_op": "%",
    "similarity_dist": "<->",
    "word_similarity_op": "<%",
    "word_similarity_commutator_op": "%>",
    "word_similarity_dist_op": "<<->",
    "word_similarity_dist_commutator_op": "<->>",
    "strict_word_similarity_op": "<<%",
    "strict_word_similarity_commutator_op": "%>>",
    "strict_word_similarity_dist_op": "<<<->",
    "strict_word_similarity_dist_commutator_op": "<->>>",
}

_recent: Final = text_cache(32)(trigrams)
"""One operand is usually the same for all rows."""


def similarity(left: str, right: str) -> float:
    """The similarity of two whole texts."""
    first, second = _recent(left), _recent(right)
    shared = len(first & second)
    return as_real(shared / (len(first) + len(second) - shared)) if shared else 0.0


def _relevant_words(wanted: set[str], text: str) -> list[list[str]]:
    """The trigrams of the words from the first to the last that shares one."""
    words = by_word(text)
    while words and wanted.isdisjoint(words[-1]):
        words.pop()
    return list(dropwhile(wanted.isdisjoint, words))


def strict_word_similarity(pattern: str, text: str) -> float:
    """The greatest similarity of `pattern` to a run of whole words in `text`."""
    wanted = _recent(pattern)
    words, first, best = _relevant_words(wanted, text), 0, 0.0
    for last in range(len(words)):
        window: set[str] = set()
        highest = 0.0
        for start in range(last, first - 1, -1):
            window.update(words[start])
            shared = len(wanted & window)
            if (ratio := shared / (len(wanted) + len(window) - shared)) >= highest:
                highest, first = ratio, start
        best = max(best, highest)
        if preempted:
            give_way()
    return as_real(best)


def word_similarity(pattern: str, text: str) -> float:
    """The greatest similarity of `pattern` to a run of trigrams in `text`."""
    wanted = _recent(pattern)
    window: dict[str, bool] = {}  # whether each trigram is wanted, in the order of their last occurrences
    best, shared = 0.0, 0
    for trigram in yielding(chain.from_iterable(_relevant_words(wanted, text))):
        is_new = window.pop(trigram, None) is None
        if trigram not in wanted:
            if shared:
                window[trigram] = False
            continue
        window[trigram] = True
        shared += is_new
        if shared == len(window):
            ratio = shared / len(wanted)
        else:
            ratio, shared = _shorten(window, len(wanted), shared)
        best = max(best, ratio)
    return as_real(best)


def _shorten(window: dict[str, bool], wanted: int, shared: int) -> tuple[float, int]:
    """Keep the end of the window that is most similar. Return its similarity and the number of its shared trigrams."""
    best, start, kept, total = 0.0, 0, shared, wanted + len(window)
    for dropped, is_wanted in enumerate(window.values()):
        if is_wanted:
            if (ratio := shared / (total - dropped - shared)) > best:
                best, start, kept = ratio, dropped, shared
            shared -= 1
    for trigram in list(islice(window, start)):
        del window[trigram]
    if preempted:
        give_way()
    return best, kept


def _set_limit(transaction: Any, limit: float) -> float:
    settings = None if transaction is None else transaction.given_values.settings
    if settings is None:
        raise NotSupportedError("set_limit outside a session is not supported")
    settings.set(THRESHOLD.name, REAL.format(limit), False)
    return as_real(THRESHOLD.value(transaction))


def _family(measure: Callable[[str, str], float], threshold: DeclaredSetting) -> list[Function]:
    """A measure, its test and its distance. The measures of words also have forms with exchanged operands."""
    name, is_symmetric = measure.__name__, measure is similarity
    distance = f"{name}_dist" if is_symmetric else f"{name}_dist_op"
    forms = [
        Function.by(f"{name}_op", _TEXTS, BOOLEAN, lambda a, b, least: measure(a, b) >= least, threshold),
        Function.by(distance, _TEXTS, REAL, lambda a, b: as_real(1 - measure(a, b))),
    ]
    for one in () if is_symmetric else tuple(forms):
        template = one.template.format("{1}", "{0}")
        forms.append(replace(one, name=f"{one.name.removesuffix('op')}commutator_op", template=template))
    return [Function.by(name, _TEXTS, REAL, measure), *forms]


_FUNCTIONS: Final = [
    *_family(similarity, THRESHOLD),
    *_family(word_similarity, WORD_THRESHOLD),
    *_family(strict_word_similarity, STRICT_THRESHOLD),
    Function.by("show_trgm", (TEXT,), array_of(TEXT), lambda text: Array(shown(text))),
    Function.by("show_limit", (), REAL, as_real, THRESHOLD),
    Function("set_limit", (REAL,), REAL, "change(txn, {0})", names=(("change", _set_limit),), volatility="volatile"),
]
MODULE: Final = Module(_FUNCTIONS, [replace(f, name=_OPERATORS[f.name]) for f in _FUNCTIONS if f.name in _OPERATORS])
