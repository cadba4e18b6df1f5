"""Rewrites the definitions of earlier releases in today's SQL, where that keeps their meaning.

1. A text that binds under today's rules only loses the forms of :mod:`exdbsql.schema.syntax.stored_forms`.
2. A text that needs a fallback is rewritten if the new text, under today's rules, binds to the same plan or expression.
3. Any other text stays, and the engine goes on binding it with a fallback.

Each change is an ordinary DDL commit, so it reaches all nodes, archives and slots. It changes no row. A second run
continues one that was interrupted.
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress

from exdbsql.engine.query.bound.binding import bound_form, prefix_of
from exdbsql.engine.upgrade import rules  # noqa: F401  It registers the fallbacks.
from exdbsql.engine.upgrade.level_1.respelled_text import (
    with_tight_prefixes,
    without_collate_clauses,
    without_old_spellings,
)
from exdbsql.schema.errors import DataError, IntegrityError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import TEXT_PARTS, StoredText, texts_of
from exdbsql.schema.model.statements.ddl_statements import DdlStatement, Respell
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.syntax.stored_forms import as_new
from exdbsql.schema.versioning.overrides import fallbacks, overriding

log = logging.getLogger("exdbsql")

_INVALID = DataError, IntegrityError, NotSupportedError, ProgrammingError
"""Other errors, such as a cancellation, say nothing about a text."""


def respell(dictionary: Dictionary, execute: Callable[[DdlStatement], None]) -> list[str]:
    """Commit the new spellings through `execute`. Log and return a warning for each text that keeps old rules."""
    changes = defaultdict[tuple[str, str], list[tuple[str, str]]](list)  # The partitions of a table change together.
    kept = []
    for part in TEXT_PARTS:
        for name, entry in sorted(getattr(dictionary, part).items()):
            for stored in texts_of(part, entry):
                if (text := _new_text(stored, dictionary)) is None:
                    kept.append(_warning(name, stored.text, "no spelling of this version has the same meaning"))
                elif text != stored.text:
                    changes[stored.text, text].append((part, name))
    for (old, new), entries in changes.items():
        try:
            execute(Respell(old, new, tuple(entries)))
        except _INVALID as error:
            kept += [_warning(name, old, error.message) for _, name in entries]
    for warning in kept:
        log.warning("%s", warning)
    return kept


def respelled(dictionary: Dictionary) -> Dictionary:
    """The definitions after `respell`, for a dump of a database that has not been migrated."""

    def execute(statement: DdlStatement) -> None:
        nonlocal dictionary
        dictionary = dictionary.with_all([statement])

    respell(dictionary, execute)
    return dictionary


def _warning(name: str, text: str, reason: str) -> str:
    return without_prefixes(f'a definition of "{name}" keeps the rules of an earlier release ({reason}): {text}')


def _new_text(stored: StoredText, dictionary: Dictionary) -> str | None:
    """The text in today's SQL, or None if it needs a fallback. A text that is invalid under all rules stays."""
    with suppress(*_INVALID):
        bound_form(stored, dictionary)
        return _finished(stored, stored.text)
    for fallback in fallbacks():
        try:
            with overriding(fallback):
                meaning = bound_form(stored, dictionary)
        except _INVALID:
            continue
        for text in _candidates(stored, are_compared=meaning is not None):
            with suppress(*_INVALID):
                if bound_form(stored._replace(text=text), dictionary) == meaning:
                    return _finished(stored, text)
        return None
    return stored.text


def _candidates(stored: StoredText, *, are_compared: bool) -> Iterator[str]:
    """Possible new texts. The first only drops COLLATE clauses that the fallbacks ignore, so it needs no comparison."""
    yield without_collate_clauses(as_new(stored.text))
    if not are_compared:
        return
    prefix = prefix_of(stored)
    with suppress(*_INVALID):
        statement = without_old_spellings(prefix + stored.text)
        for one in (statement, with_tight_prefixes(statement)):
            yield one.lstrip().removeprefix(prefix)


def _finished(stored: StoredText, text: str) -> str:
    text = as_new(text)
    if stored.place == "body" or text == stored.text:
        return text
    return canonical_text(text, None if stored.place == "query" else "")
