"""Prints an expression of a table after a change of a column's type.

As in PostgreSQL, its constants keep their types, and its implicit casts become explicit. Its operators and functions are
then chosen again. Releases read the old text under the new type, so that is done if the result would be invalid.
"""

from contextlib import suppress

from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.binder.printing.deparse import deparse
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.binder.scalars.expressions import ExpressionBinder
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.definitions.expression_checks import is_volatile
from exdbsql.engine.query.semantics.scope import Scope, table_source
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_text
from exdbsql.schema.model.canonical import canonical_text
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import referenced_columns
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.model.table import Table
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.nested_types import is_user_defined
from exdbsql.schema.types.sql_types import BIGINT, TEXT, TIMESTAMP, TIMESTAMPTZ, VARCHAR, SqlType
from exdbsql.schema.types.type_names import stored_type_sql
from exdbsql.schema.values import date_style
from exdbsql.schema.values.input_clock import at_time


def retyped_text(stored: StoredText, table: str, before: Dictionary, after: Dictionary) -> str:
    """The new text of a default, a check, a generated column or an index."""
    old, new = before.tables[table], after.tables[table]
    if stored.place == "check" and (zoned := _with_zoned_bounds(stored, old, before, after)):
        return zoned
    if not all(_keeps_casts(old.column(one).type, new.column(one).type) for one in referenced_columns(stored.text)):
        with suppress(DataError, NotSupportedError, ProgrammingError):
            typed = _with_implicit_casts(stored.text, table, before)
            if "::" in typed and _is_replacement(typed, stored, table, after):
                return typed
    if "'" not in stored.text:
        return stored.text
    former = BoundDefinition(stored if stored.place == "index" else stored._replace(owner=old), before)
    text = _with_typed_strings(former, BoundDefinition(stored, after))
    return stored.text if text == stored.text or BoundDefinition(stored._replace(text=text), after).error else text


def _with_zoned_bounds(check: StoredText, old: Table, before: Dictionary, after: Dictionary) -> str | None:
    """If columns only get a time zone, their bounds convert in the author's zone like the rows. Checks run in UTC."""
    types = [(old.column(one).type, after.tables[old.name].column(one).type) for one in referenced_columns(check.text)]
    changes = {(was.unconstrained, now.unconstrained) for was, now in types if was != now}
    if changes != {(TIMESTAMP, TIMESTAMPTZ)} or date_style.current.get().zone is None:
        return None
    former, bound, edits = BoundDefinition(check._replace(owner=old), before), BoundDefinition(check, after), {}
    for start, kind in bound.log.constants.items():
        if (former.log.constants.get(start, kind).unconstrained, kind.unconstrained) in changes:
            token = bound.token(start)
            with suppress(DataError):  # such as 'now'
                local = at_time(None, TIMESTAMP.parse, token.value)
                moment = TIMESTAMPTZ.parse(date_style.DEFAULT.run(TIMESTAMP.format, local))
                edits[start, token.end] = quote_text(date_style.DEFAULT.run(TIMESTAMPTZ.format, moment))
    return bound.edited(edits) if edits else None


def _keeps_casts(old: SqlType, new: SqlType) -> bool:
    """Whether the implicit casts around a column give the same values under its new type."""
    types = {old.unconstrained, new.unconstrained}
    return len(types) == 1 or types == {TEXT, VARCHAR} or (old.is_integer and new == BIGINT)


def _is_replacement(typed: str, stored: StoredText, table: str, after: Dictionary) -> bool:
    """Whether a text may take the place of a stored one, and means something else. Raises the errors of binding."""
    value = stored_expression(typed, after, after.tables[table], ROW_REL, "a definition")[2]
    if stored.place == "index" and is_volatile(value):
        return False
    if BoundDefinition(stored, after).error:
        return True
    return _with_implicit_casts(typed, table, after) != _with_implicit_casts(stored.text, table, after)


def _with_implicit_casts(text: str, table: str, dictionary: Dictionary) -> str:
    context, node, _ = stored_expression(text, dictionary, dictionary.tables[table], ROW_REL, "a definition")
    scope = Scope(context)
    scope.add(table_source(dictionary.tables[table], table, ROW_REL))
    binder = ExpressionBinder(context, scope, QueryBinder(context), "a definition")
    return canonical_text(deparse(binder, node, text, context.names, pretty=False), "")


def _with_typed_strings(bound: BoundDefinition, other: BoundDefinition) -> str:
    """The text with a cast for each string that another binding of it reads as another type."""
    edits = {}
    for start, old in bound.log.constants.items():
        new, inner = other.log.constants.get(start, old), (old.element or old).unconstrained
        if (other.error or new.name != old.name) and not (inner in (TEXT, VARCHAR) or is_user_defined(inner)):
            edits[(end := bound.token(start).end), end] = f"::{stored_type_sql(old.unconstrained)}"
    for node in (one.operand for one in bound.all(syntax.Cast) if isinstance(one.operand, syntax.String)):
        edits.pop(((end := bound.token(node.start).end), end), None)
    return bound.edited(edits)
