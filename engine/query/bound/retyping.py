"""Prints an expression of a table after a change of a column's type.

As in PostgreSQL, its constants keep their types, and its implicit casts become explicit. Its operators and functions are
then chosen again. If the result is invalid, a new statement fails, and logged DDL reads the old text under the new type.

Indexes and some checks run in UTC. If a column gains or loses its time zone, the constants that it is compared with
therefore convert now, in the author's zone, like the rows.
"""

from contextlib import suppress

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.binder.printing.deparse import deparse
from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.codegen.function import compile_function, expression_compiler
from exdbsql.engine.query.definitions.expression_checks import is_volatile
from exdbsql.engine.query.filters.constants import constant_sql
from exdbsql.engine.query.functions.conversions import can_assign, convert
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements.ddl_actions import DropConstraint, SetDefault, SetType
from exdbsql.schema.model.statements.ddl_statements import AlterTable
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.sqlstate import DATATYPE_MISMATCH, UNDEFINED_FUNCTION
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import children, find_all, walk
from exdbsql.schema.syntax.unparse import unparse
from exdbsql.schema.types.nested_types import is_user_defined, with_element
from exdbsql.schema.types.sql_types import BIGINT, BPCHAR, DATE, TEXT, TIMESTAMP, TIMESTAMPTZ, VARCHAR, SqlType
from exdbsql.schema.types.type_names import stored_type_sql
from exdbsql.schema.values import date_style


def retyped_text(stored: StoredText, table: str, before: Dictionary, after: Dictionary) -> str:
    """The new text of a default, a check, a generated column or an index."""
    text = _with_old_types(stored, table, before, after)
    old, new = before.tables[table], after.tables[table]
    rezoned = {
        one for one in referenced_columns(text) if _has_zone(old.column(one).type) != _has_zone(new.column(one).type)
    }
    if rezoned and date_style.current.get().zone is not None:
        with suppress(DataError, NotSupportedError, ProgrammingError):
            return _with_zoned_bounds(text, rezoned, new, after)
    return text


def require_old_literals(statement: AlterTable, before: Dictionary, after: Dictionary) -> None:
    """Raise PostgreSQL's error if a string in a default, a check or an index fits only by taking a column's new type."""
    changes = {one.name: one.type for one in statement.actions if isinstance(one, SetType)}
    if not changes or (old := before.tables.get(statement.name)) is None:
        return
    new = after.tables[statement.name]
    replaced = {one.name for one in statement.actions if isinstance(one, SetDefault | DropConstraint)}
    for column in (one for one in old.columns if one.name in changes.keys() - replaced and one.default):
        is_string = [one.kind for one in scan(column.default or "")][:1] == [TokenKind.STRING]
        if is_string and not can_assign(column.type, kind := changes[column.name]):
            message = f'default for column "{column.name}" cannot be cast automatically to type {kind}'
            raise ProgrammingError(message, sqlstate=DATATYPE_MISMATCH, hint="Drop the default, and set it again.")
    texts = [one.expression for one in old.checks if one.name not in replaced and one.name in new.constraint_names]
    indexes = (one for one in before.indexes_of(old.name) if one.name in after.indexes and one.name not in replaced)
    texts += [text for one in indexes for text, _ in index_expressions(one)]
    for text in (one for one in texts if "'" in one and changes.keys() & set(referenced_columns(one))):
        try:
            stored_expression(_with_implicit_casts(text, old.name, before), after, new, ROW_REL, "a definition")
        except (DataError, NotSupportedError, ProgrammingError) as error:
            if error.sqlstate == UNDEFINED_FUNCTION:
                hint = f"Drop the constraint or index with {text}, and create it again."
                raise ProgrammingError(error.message, sqlstate=UNDEFINED_FUNCTION, hint=hint) from None


def _with_old_types(stored: StoredText, table: str, before: Dictionary, after: Dictionary) -> str:
    old, new = before.tables[table], after.tables[table]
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


def _with_zoned_bounds(text: str, rezoned: set[str], table: Table, after: Dictionary) -> str:
    """The text in which the constants beside some columns have a zone, or lack it, like these columns."""
    binder, root = _binder_for(text, table, after)
    constants: dict[syntax.Node, str] = {}
    for node in (one for one in reversed(list(walk(root))) if _compares(one) and one not in binder.context.called):
        operands = {one: binder.bind(one) for one in children(node) if isinstance(one, syntax.Expression)}
        zoned = {one: _has_zone(value.type) for one, value in operands.items() if value.type and _is_moment(value.type)}
        wanted = {zoned[one] for one in zoned if rezoned & _columns_in(one)}
        for one, has_zone in zoned.items():
            if wanted == {not has_zone} and not (_columns_in(one) or is_volatile(operands[one])):
                constants[one] = _converted(operands[one], after)
        if constants and isinstance(node, syntax.Call):  # Its type may change, so the outer nodes need another pass.
            break
    if not constants:
        return text
    return _with_zoned_bounds(canonical_text(unparse(root, "a definition", constants.get), ""), rezoned, table, after)


def _converted(moment: Expr, dictionary: Dictionary) -> str:
    """A constant for the same moment, which has a zone if the expression has none, and the reverse."""
    target = with_element(moment.known_type, lambda one: TIMESTAMP if _has_zone(one) else TIMESTAMPTZ)
    module, compiler = expression_compiler(Definitions(dictionary, {}), {})
    return constant_sql(compile_function(module, ["txn"], compiler.value(convert(moment, target)))(None), target)


def _compares(node: syntax.Node) -> bool:
    """Whether a node would give two moments a common type."""
    if isinstance(node, syntax.Call):
        return node.name in ("coalesce", "greatest", "least", "nullif")
    return isinstance(node, syntax.Operation | syntax.IsDistinct | syntax.Between | syntax.InList)


def _columns_in(node: syntax.Node) -> set[str]:
    return {one.parts[-1] for one in find_all(node, syntax.ColumnRef)}


def _is_moment(kind: SqlType) -> bool:
    return (kind.element or kind).unconstrained in (DATE, TIMESTAMP, TIMESTAMPTZ)


def _has_zone(kind: SqlType) -> bool:
    return (kind.element or kind).unconstrained == TIMESTAMPTZ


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


def _binder_for(text: str, table: Table, dictionary: Dictionary) -> tuple[ExpressionBinder, syntax.Expression]:
    context, node, _ = stored_expression(text, dictionary, table, ROW_REL, "a definition")
    row = table_source(table, table.name, ROW_REL)
    return row_binder(context, "a definition", row), node


def _with_implicit_casts(text: str, table: str, dictionary: Dictionary) -> str:
    binder, node = _binder_for(text, dictionary.tables[table], dictionary)
    printed = date_style.DEFAULT.run(lambda: deparse(binder, node, text, binder.context.names, pretty=False))
    return canonical_text(printed, "")


def _with_typed_strings(bound: BoundDefinition, other: BoundDefinition) -> str:
    """The text with a cast for each string that another binding of it reads as another type."""
    edits = {}
    for start, old in bound.log.constants.items():
        new, inner = other.log.constants.get(start, old), (old.element or old).unconstrained
        # A text needs no cast, unless char(n) would read it and lose its trailing spaces.
        is_free = inner in (TEXT, VARCHAR) and (new.element or new).name != BPCHAR.name
        if (other.error or new.name != old.name) and not (is_free or is_user_defined(inner)):
            edits[(end := bound.token(start).end), end] = f"::{stored_type_sql(old.unconstrained)}"
    for node in (one.operand for one in bound.all(syntax.Cast) if isinstance(one.operand, syntax.String)):
        edits.pop(((end := bound.token(node.start).end), end), None)
    return bound.edited(edits)
