"""The expressions that a stored definition can have, but a new one only if a dump restores it."""

from itertools import chain
from typing import Final

from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.definitions.lost_collations import lost_collation
from exdbsql.engine.query.definitions.time_zones import has_zone_readers
from exdbsql.engine.query.functions.established_names import established_names
from exdbsql.engine.query.functions.relative_dates import has_dates, stays_relative
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.schema.bound.refs import database_of
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText, texts_of
from exdbsql.schema.model.names.named_routines import named_objects, own_path
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.text.references import references_in
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.types.type_names import is_built_in

CHECKS_EXPRESSIONS: Final = "exdbsql.check_new_expressions"
"""The setting that a dump switches off for them."""


def relative_word(stored: StoredText, dictionary: Dictionary) -> str | None:
    """A word such as 'today' that a definition reads at each use. PostgreSQL reads it once."""
    if not any(one.kind is TokenKind.STRING and stays_relative(one.value) for one in scan(stored.text)):
        return None
    bound = BoundDefinition(stored, dictionary, Author(Names(dictionary, STORED_PATH)))
    dates = (bound.token(start).value for start, kind in bound.log.constants.items() if has_dates(kind))
    return next(filter(stays_relative, dates), None)


def contested_name(stored: StoredText, dictionary: Dictionary) -> str | None:
    """A name in the routines of an index that means a user's object there, but may mean a built-in one in a session."""
    if stored.place != "index" or not dictionary.routines:
        return None
    calls = calls_in(stored.text)
    roots = [one for call in calls for one in dictionary.routines.get(call.stored(database_of(stored)), ())]
    reached = chain(roots, *named_objects(dictionary, roots)[0].values())
    for routine in (one for one in reached if one.body_form == "string"):
        names, tokens = Names(dictionary, own_path(routine)), list(scan(routine.body))
        session = Names(dictionary, names.path._replace(is_stored=False))
        for before, token, after in zip([None, *tokens], tokens, tokens[1:], strict=False):
            name = token.value
            if token.kind not in (TokenKind.WORD, TokenKind.QUOTED_NAME) or (before and before.is_symbol(".")):
                continue
            is_later = name not in established_names() or "=>" in routine.body
            if (
                after.is_symbol("(")
                and is_later
                and dictionary.binder.built_in_inputs(name)
                and names.routines((name,))
            ):
                return name
            if names.type((name,)) in dictionary.types and not is_built_in(name) and name not in session.types:
                return name
    return None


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
    """Whether a definition has one of the above or a `lost_collation`, or computes in UTC what depends on the zone."""
    parts = ("tables", "views", "indexes", "types", "routines", "policies", "triggers")
    texts = (text for part in parts for one in getattr(dictionary, part).values() for text in texts_of(part, one))
    searches = (relative_word, contested_name, unknown_sequence, lost_collation)
    if any(find(text, dictionary) for text in texts for find in searches):
        return True
    return any(has_zone_readers(dictionary, table) for table in dictionary.tables.values())
