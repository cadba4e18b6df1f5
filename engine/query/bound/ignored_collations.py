"""Removes the COLLATE clauses that a stored definition ignores, so that a dump of it is valid SQL.

A stored text such as ``SELECT DISTINCT a FROM t ORDER BY a COLLATE "C"`` binds only with a fallback. That ignores all
its clauses that name a code point collation.
"""

from functools import partial
from itertools import pairwise

from exdbsql.engine.query.binder.definitions import ROW_REL, new_expression
from exdbsql.engine.query.binder.queries.view_rules import checked_plan
from exdbsql.engine.query.bound.binding import bind_text, row_of
from exdbsql.engine.query.semantics.name_log import NameLog
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import TEXT_PARTS, StoredText, texts_of, with_texts
from exdbsql.schema.model.objects.table import View
from exdbsql.schema.model.text.references import dotted_name, replaced
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS, built_in_collation
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import without_fallbacks


def without_ignored_collations(dictionary: Dictionary) -> Dictionary:
    """The definitions with the same meaning. A view is rewritten in a later round than the views that it reads."""
    before = None
    while dictionary is not before:
        before, rewrite = dictionary, partial(_valid_text, dictionary)
        for part in TEXT_PARTS:
            for name, entry in getattr(before, part).items():
                if any(rewrite(one) != one.text for one in texts_of(part, entry)):
                    entries = getattr(dictionary, part).set(name, with_texts(part, entry, rewrite))
                    dictionary = replace(dictionary, **{part: entries})
    return dictionary


def _valid_text(dictionary: Dictionary, stored: StoredText) -> str:
    plain = stored._replace(text=_without_clauses(stored.text))
    is_needed = plain.text != stored.text and not _binds(stored, dictionary) and _binds(plain, dictionary)
    return plain.text if is_needed else stored.text


def _without_clauses(text: str) -> str:
    tokens, edits = list(scan(text)) if "collate" in text.lower() else [], {}
    for at, (previous, token) in enumerate(pairwise(tokens), 1):
        name = dotted_name(tokens, at + 1) if text[token.start : token.end].lower() == "collate" else []
        if name and built_in_collation([one.value for one in name]) in CODE_POINT_COLLATIONS:
            edits[previous.end, name[-1].end] = ""
    return replaced(text, edits)


def _binds(stored: StoredText, dictionary: Dictionary) -> bool:
    try:
        with without_fallbacks():
            if stored.place == "query":
                in_utc(checked_plan, dictionary, View(stored.owner.name, stored.text))
            elif stored.place in ("check", "domain check", "generated", "index"):
                new_expression(stored.text, dictionary, row_of(stored, dictionary), ROW_REL, "CHECK")
            else:
                in_utc(bind_text, stored, dictionary, NameLog())
    except OperationalError:
        raise  # A cancellation says nothing about the text.
    except Error:
        return False
    return True
