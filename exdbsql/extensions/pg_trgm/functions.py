"""The functions and operators of pg_trgm."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.pg_trgm import STRICT_THRESHOLD, THRESHOLD, WORD_THRESHOLD
from exdbsql.extensions.pg_trgm.similarity import similarity, strict_word_similarity, word_similarity
from exdbsql.extensions.pg_trgm.trigrams import shown
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.extensions.declared_settings import DeclaredSetting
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
