"""Selects the version of the coercion rules for logged DDL and stored definitions.

A log holds DDL as text. Replaying it validates constraints and computes column values again, and must reach the same
result as the first time. Version 1 of the rules gave other results for negated patterns with ANY or ALL, for char(n),
and for floats combined with exact numbers. Logged DDL ends with a comment that names version 2, unless a member of the
cluster may know only version 1. DDL without that comment is applied under version 1. All other statements use version 2.
A stored definition that is valid only under version 1 keeps that version.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar, copy_context
from typing import Any, Final, TypeVar

from exdbsql.schema.errors import Error

T = TypeVar("T")

_version_1: Final = ContextVar("coercion rules of version 1", default=False)
_MARK: Final = "\n/* coercion rules 2 */"


def uses_old_rules() -> bool:
    """Whether expressions are bound under version 1."""
    return _version_1.get()


@contextmanager
def old_rules(wanted: bool) -> Iterator[None]:
    """Bind expressions under version 1 if `wanted`, and otherwise under version 2."""
    token = _version_1.set(wanted)
    try:
        yield
    finally:
        _version_1.reset(token)


def under_old_rules(function: Callable[[Any], T], row: Any) -> T:
    """Call a compiled expression under version 1. Some functions select their version at run time."""
    context = copy_context()
    context.run(_version_1.set, True)
    return context.run(function, row)


def bind_stored(bind: Callable[..., T], *arguments: Any, **options: Any) -> T:
    """Call `bind` for a stored definition, under version 1 if version 2 rejects the definition."""
    try:
        return bind(*arguments, **options)
    except Error:
        if not uses_old_rules():
            with old_rules(True), suppress(Error):
                return bind(*arguments, **options)
        raise


def marked(text: str) -> str:
    """A DDL statement as it is logged."""
    return text + _MARK


def under_rules_of(texts: Sequence[str], work: Callable[..., T], *arguments: Any, **options: Any) -> T:
    """Call `work`, which applies the logged DDL `texts`, under the rules that they were written under."""
    with old_rules(not all(text.endswith(_MARK) for text in texts)):
        return work(*arguments, **options)
