"""The expressions that a stored definition can have, but a new one only if a dump restores it."""

from typing import Final

from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.definitions.lost_collations import lost_collation
from exdbsql.engine.query.definitions.ordered_classes import class_error
from exdbsql.engine.query.definitions.time_zones import has_zone_readers
from exdbsql.engine.query.functions.relative_dates import has_dates, stays_relative
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText, texts_of
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.text.references import references_in

CHECKS_EXPRESSIONS: Final = "exdbsql.check_new_expressions"
"""The setting that a dump switches off for them."""


def relative_word(stored: StoredText, dictionary: Dictionary) -> str | None:
    """A word such as 'today' that a definition reads at each use. PostgreSQL reads it once."""
    if not any(one.kind is TokenKind.STRING and stays_relative(one.value) for one in scan(stored.text)):
        return None
    bound = BoundDefinition(stored, dictionary, Author(Names(dictionary, STORED_PATH)))
    dates = (bound.token(start).value for start, kind in bound.log.constants.items() if has_dates(kind))
    return next(filter(stays_relative, dates), None)


def unknown_sequence(stored: StoredText, dictionary: Dictionary) -> str | None:
    """The missing sequence that a default names. With a cast to text, PostgreSQL too looks it up only at each use."""
    names = Names(dictionary, STORED_PATH)
    for one in references_in(stored.text) if stored.place == "default" else ():
        is_sequence = one.kind == "string" and stored.text.endswith("val(", 0, one.start)
        is_early = is_sequence and stored.text.startswith((")", ",", "::regclass"), one.end)
        if is_early and not names.is_relation(name := names.referenced(one)):
            return bare_name(name)
    return None


def has_refused_expressions(dictionary: Dictionary) -> bool:
    """Whether a definition has one of the above, a `lost_collation` or a `class_error`, or depends on the session."""
    parts = ("tables", "views", "indexes", "types", "routines", "policies", "triggers")
    texts = (text for part in parts for one in getattr(dictionary, part).values() for text in texts_of(part, one))
    searches = (relative_word, unknown_sequence, lost_collation)
    if any(find(text, dictionary) for text in texts for find in searches):
        return True
    if any(
        class_error(dictionary, one, [c.operator_class for c in one.columns]) for one in dictionary.indexes.values()
    ):
        return True
    return any(has_zone_readers(dictionary, table) for table in dictionary.tables.values())
