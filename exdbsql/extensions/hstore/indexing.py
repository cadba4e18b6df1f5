"""The operator classes of hstore. The terms of a value are its keys and its pairs."""

from collections.abc import Callable
from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass, Search, Term, all_of, any_of
from exdbsql.schema.values.array import Array


def _key_terms(keys: Array) -> list[Term]:
    return [Term(key) for key in keys.flat() if key is not None]


_SEARCHES: Final[dict[str, Callable[..., Search]]] = {
    "?": Term,
    "?|": lambda keys: any_of(_key_terms(keys)),
    "?&": lambda keys: all_of(_key_terms(keys)),
    "@>": lambda value: all_of(map(Term, value.pairs.items())),
}
OPERATOR_CLASSES: Final = (
    *(OperatorClass(f"{method}_hstore_ops", method, "hstore", True) for method in ("btree", "hash")),
    *(
        OperatorClass(f"{method}_hstore_ops", method, "hstore", True, lambda h: [*h.pairs, *h.pairs.items()], _SEARCHES)
        for method in ("gin", "gist")
    ),
)
