"""Tells which statements may read ``xmin``. Only those load and run the analysis of :mod:`.version_flow`."""

import re
from collections.abc import Callable
from typing import Final

from exdbsql.engine.query.ir.plan import Plan
from exdbsql.engine.query.ir.statements import Change
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.syntax import nodes as syntax

Parts = tuple[Plan | Change, tuple[tuple[int, Plan | Change], ...]]
"""A bound statement, and the common tables that it does not contain."""
Bind = Callable[[syntax.Statement, StatementContext], Parts]

WORD: Final = re.compile(r"\w+")


def may_read_versions(context: StatementContext) -> bool:
    """Whether a bound statement reads ``xmin``, or calls a function that may."""
    calls = any(one.privilege == "EXECUTE" for one in context.requirements)
    return context.reads_xmin or (calls and len(version_words(context.dictionary)) > 1)


def mentions_versions(dictionary: Dictionary, text: str) -> bool:
    """Whether a text has one of the `version_words`."""
    words, text = version_words(dictionary), text.lower()
    return any(word in text for word in words) and not words.isdisjoint(WORD.findall(text))


def version_words(dictionary: Dictionary) -> set[str]:
    """``xmin``, and the names of the views and routines that may read it. Only bodies with one of these are bound."""
    found: set[str]
    views, routines, found = dictionary.shared_cache.get("version words", (None, None, set()))
    if views is not dictionary.views or routines is not dictionary.routines:
        texts = [(name, view.query) for name, view in dictionary.views.items()]
        texts += [(name, one.body) for name, overloads in dictionary.routines.items() for one in overloads]
        words, texts = ["xmin"], [(name, text.lower()) for name, text in texts]
        for word in words:
            users = (name for name, text in texts if word in text and word in WORD.findall(text))
            words += {one for name in users for one in WORD.findall(bare_name(name).lower())} - set(words)
        found = set(words)
        dictionary.shared_cache["version words"] = dictionary.views, dictionary.routines, found
    return found
