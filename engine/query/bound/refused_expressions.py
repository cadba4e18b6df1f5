"""The expressions that a stored definition can have, but a new one only if a dump restores it."""

from typing import Final

from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.definitions.time_zones import has_zone_readers
from exdbsql.engine.query.functions.relative_dates import has_dates, stays_relative
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText, texts_of
from exdbsql.schema.model.names.search_path import STORED_PATH, Names

CHECKS_EXPRESSIONS: Final = "exdbsql.check_new_expressions"
"""The setting that a dump switches off for them."""


def relative_default(stored: StoredText, dictionary: Dictionary) -> str | None:
    """A word such as 'today' that a default reads at each use. PostgreSQL reads it once."""
    if stored.place not in ("default", "domain default"):
        return None
    if not any(one.kind is TokenKind.STRING and stays_relative(one.value) for one in scan(stored.text)):
        return None
    bound = BoundDefinition(stored, dictionary, Author(Names(dictionary, STORED_PATH)))
    dates = (bound.token(start).value for start, kind in bound.log.constants.items() if has_dates(kind))
    return next(filter(stays_relative, dates), None)


def has_refused_expressions(dictionary: Dictionary) -> bool:
    """Whether a definition has a `relative_default`, or computes in UTC what depends on the time zone."""
    entries = ((part, one) for part in ("tables", "views", "types") for one in getattr(dictionary, part).values())
    if any(relative_default(text, dictionary) for entry in entries for text in texts_of(*entry)):
        return True
    return any(has_zone_readers(dictionary, table) for table in dictionary.tables.values())
