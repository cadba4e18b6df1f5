"""The rules of each feature level, and the test whether a new statement is valid under level 1."""

from typing import Final

from exdbsql.engine.compat.level import LEVEL_0, LEVEL_1
from exdbsql.engine.compat.level_0 import binding as binding_0
from exdbsql.engine.compat.level_0 import syntax, values
from exdbsql.engine.compat.level_1 import (
    binding,
    changes,
    dates,
    ddl_check,
    documents,
    grammar,
    numbers,
    patterns,
    renames,
    texts,
)
from exdbsql.engine.compat.level_1.old_spellings import is_nested_join
from exdbsql.engine.ddl.alterations import check_expressions, check_using, single_steps
from exdbsql.schema.base.overrides import overriding, register_fallback
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.model.ddl_actions import SetType
from exdbsql.schema.model.ddl_statements import AlterTable, CreateView, DdlStatement
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import referenced_columns
from exdbsql.schema.model.queries import parse_stored_query
from exdbsql.schema.syntax.tree import walk

MODULES: Final = (
    binding,
    changes,
    dates,
    ddl_check,
    documents,
    grammar,
    numbers,
    patterns,
    renames,
    texts,
    binding_0,
    syntax,
    values,
)
"""Importing these registers their replacements."""

LEVEL_0_RULES: Final = LEVEL_0.overrides(LEVEL_1.overrides())
LEVEL_1_RULES: Final = LEVEL_1.overrides(fallback=LEVEL_0_RULES)

register_fallback(LEVEL_1_RULES)


def level_2_feature(text: str, before: Dictionary) -> str | None:
    """Name what level 1 lacks to apply a DDL statement. Return None if it lacks nothing.

    Raises:
        Error: level 1 lacks something, and the statement is invalid at the current level too.
    """
    try:
        with overriding(LEVEL_1_RULES):
            _try(text, before)
    except Error as refusal:
        feature = LEVEL_1.refused_feature(refusal)
        try:
            with overriding(None):
                _try(text, before)
        except Error:
            if feature is None:
                return None  # It may become valid before its place in the log.
            raise
        return feature or "this form of the statement"
    statement = parse_ddl(text, before.all_types)[0]
    if _reads_converted_column(statement):
        return "USING with a column whose type the same statement changes"
    return "a nested JOIN without parentheses" if _has_nested_join(statement) else None


def _reads_converted_column(statement: DdlStatement) -> bool:
    """Level 1 accepts such a USING, but its nodes would give it the new value of the other column."""
    converted: set[str] = set()
    for action in statement.actions if isinstance(statement, AlterTable) else ():
        if isinstance(action, SetType):
            if action.using and converted.intersection(referenced_columns(action.using)) - {action.name}:
                return True
            converted.add(action.name)
    return False


def _has_nested_join(statement: DdlStatement) -> bool:
    """Level 1 accepts such a view, but its nodes would read it without one of its tables."""
    return isinstance(statement, CreateView) and any(
        map(is_nested_join, walk(parse_stored_query(statement.view.query)))
    )


def _try(text: str, before: Dictionary) -> None:
    for step, made in single_steps(before, parse_ddl(text, before.all_types)[0]):
        check_expressions(before, made)
        check_using(step, before, made)
        before = made
