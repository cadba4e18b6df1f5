"""Binds the SQL text of definitions: defaults, checks, generated columns, index expressions and views."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import product
from typing import Any, Final

from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.binder.queries.view_rules import checked_plan
from exdbsql.engine.query.binder.system.object_identifiers import with_definition_names
from exdbsql.engine.query.functions.catalog_functions import preset_option
from exdbsql.engine.query.functions.conversions import convert
from exdbsql.engine.query.functions.relative_dates import without_clock
from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr, null
from exdbsql.engine.query.ir.plan import output_columns, rewrite, walk
from exdbsql.engine.query.ir.zone_dependence import evaluated_in_utc
from exdbsql.engine.query.runtime.regular_expressions import regexp_ilike, regexp_like
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.collation_derivation import c_collations
from exdbsql.engine.query.semantics.collation_keys import collate_definition
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.padding_keys import padded_definition
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.errors import DataError, Error, NotSupportedError, ProgrammingError, invalid_table
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import BUILT_IN
from exdbsql.schema.model.objects.domains import InheritedCheck, expanded_column
from exdbsql.schema.model.objects.table import Check, IndexDef, Table, View
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.sqlstate import DUPLICATE_COLUMN, INVALID_TABLE_DEFINITION, UNDEFINED_COLUMN
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import ParsedStatement, parse_statement
from exdbsql.schema.types.number_types import with_any_digits
from exdbsql.schema.types.sql_types import BIGINT, TEXT
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import Overrides, active_overrides, bind_stored, fallbacks, overriding

ROW_REL = 1
"""The number of the relation that is the row."""
_CACHED_LENGTH: Final = 500
_MATCHERS: Final = {"regexp_like": regexp_like, "regexp_ilike": regexp_ilike}

IMMUTABLE_PLACES: Final = {
    "GENERATED": "generation expression is not immutable",
    "an index expression": "functions in index expression must be marked IMMUTABLE",
    "an index predicate": "functions in index predicate must be marked IMMUTABLE",
}
"""The places whose values must not depend on the session, each with the error for an expression that does."""


def stored_expression(
    text: str, dictionary: Dictionary, table: Table | None, rel: int, place: str, **options: Any
) -> tuple[StatementContext, syntax.Expression, Expr]:
    """Like `new_expression`, for a stored definition, which an earlier version may have accepted."""
    context, node, value = bind_stored(new_expression, text, dictionary, table, rel, place, **options)
    value = rewrite(value, _with_former_pattern)
    return context, node, rewrite(value, preset_option) if place in IMMUTABLE_PLACES else value


def _with_former_pattern(call: Expr) -> Expr | None:
    """For `rewrite`: a constant pattern that only a fallback accepts keeps that meaning, or it would refuse all rows."""
    if not isinstance(call, Call) or (matcher := _MATCHERS.get(call.template.partition("(")[0])) is None:
        return None
    if not isinstance(pattern := call.args[1], Const) or pattern.value is None or _accepts(matcher, pattern.value):
        return None
    for rules in filter(None, (active_overrides(), *fallbacks())):
        if (former := rules.functions.get(matcher)) is not None and _accepts(former, pattern.value):
            name, args = f"former_{matcher.__name__}", rewrite(call.args, _with_former_pattern)
            return replace(call, template=name + "({0}, {1})", args=args, names=((name, former),))
    return None


def _accepts(matcher: Callable[[str, str], bool], pattern: str) -> bool:
    try:
        matcher("", pattern)
    except DataError, NotSupportedError:
        return False
    return True


def new_expression(
    text: str,
    dictionary: Dictionary,
    table: Table | None,
    rel: int,
    place: str,
    *,
    nullable: bool = True,
    owner: str = "",
) -> tuple[StatementContext, syntax.Expression, Expr]:
    """An expression of the dictionary, bound over a row of `table` as relation `rel`; its literals are constants.

    Args:
        text: the canonical expression.
        dictionary: where it stands.
        table: whose columns it may name; None for none.
        rel: the relation number of the row.
        place: what the expression is, for messages.
        nullable: take any column for nullable: the row has not passed its checks yet.
        owner: without `table`, the stored name of the table that has the expression.
    """
    parsed = _parsed(text, active_overrides()) if len(text) < _CACHED_LENGTH else parse_statement(f"SELECT {text}")
    context = StatementContext.of(parsed, dictionary, ())
    context.owner = owner if table is None else table.name
    node = selected(parsed)
    binder = row_binder(context, place, *([] if table is None else [table_source(table, table.name, rel)]))
    if nullable:
        binder.scope.make_nullable()
    context.next_rel = rel + 1
    value, is_key = in_utc(binder.bind, node), place == "an index expression"
    if is_key and value.type is not None and (value.type.element or value.type).name == "record":
        raise context.error(node, "an index column cannot have the pseudo-type record", INVALID_TABLE_DEFINITION)
    value = collate_definition(context, with_definition_names(context, value), table, rel, is_key=is_key)
    return context, node, padded_definition(context, value, is_key=is_key)


@text_cache(256)
def _parsed(text: str, overrides: Overrides | None) -> ParsedStatement:
    """One DDL statement binds an expression several times. The binder does not change a tree."""
    return parse_statement(f"SELECT {text}")


def selected(parsed: ParsedStatement) -> syntax.Expression:
    """The expression of a definition that was parsed after ``SELECT``."""
    assert isinstance(parsed.tree, syntax.Select)
    return parsed.tree.targets[0].value


def bound_default(dictionary: Dictionary, table: Table, position: int) -> Expr:
    """The default of a column, as INSERT assigns it."""
    column = expanded_column(table.columns[position])
    if column.identity is not None:
        name = next(s.name for s in dictionary.sequences_of(table.name) if s.owned_by == (table.name, column.name))
        argument = Const(TEXT, False, '"' + name.replace('"', '""') + '"')
        number = Call(
            BIGINT, False, "nextval", "txn.sequences.next({0}, identity=True)", (argument,), volatility="volatile"
        )
        return number if column.type == BIGINT else convert(number, column.type)
    if column.default is None:
        return null(column.type)
    context, node, value = stored_expression(column.default, dictionary, None, ROW_REL, "DEFAULT", owner=table.name)
    value = with_any_digits(lambda: in_utc(operators.assigned, context, node, value, column.type, column.name))
    return with_definition_names(context, value)


def require_default(context: StatementContext, table: Table, position: int) -> None:
    """Record the privileges on built-in functions that a statement needs to evaluate a column's default."""
    if context.dictionary.guarded_built_ins and (text := expanded_column(table.columns[position]).default):
        inner = stored_expression(text, context.dictionary, None, ROW_REL, "DEFAULT", owner=table.name)[0]
        context.requirements += [one for one in inner.requirements if one.key.kind == BUILT_IN]


def bound_generated(dictionary: Dictionary, table: Table, position: int, rel: int) -> Expr:
    """The value of a generated column, over the row as relation `rel`."""
    column = table.columns[position]
    assert column.generated is not None
    context, node, value = stored_expression(column.generated, dictionary, table, rel, "GENERATED")
    return evaluated_in_utc(without_clock(in_utc(operators.assigned, context, node, value, column.type, column.name)))


def generated_columns(table: Table, dictionary: Dictionary, rel: int) -> tuple[tuple[int, Expr], ...]:
    """The positions of the generated columns, and what they are computed by from the row as relation `rel`."""
    generated = [at for at, column in enumerate(table.columns) if column.generated is not None]
    return tuple((at, bound_generated(dictionary, table, at, rel)) for at in generated)


def bound_check(dictionary: Dictionary, table: Table, check: Check, rel: int = ROW_REL) -> Expr:
    """The condition of a CHECK over a row of `table`.

    A domain's check uses its column's collation where possible, because releases checked the stored rows that way.
    Otherwise, and instead of the collation C, it uses the collation of the domain's base type, as in PostgreSQL.
    """
    if isinstance(check, InheritedCheck) and check.collation is None and any(one.collation for one in table.columns):
        in_c = c_collations(dictionary)
        columns = (replace(one, collation=None) if one.collation in in_c else one for one in table.columns)
        table = replace(table, columns=tuple(columns))
    try:
        context, node, value = stored_expression(check.expression, dictionary, table, rel, "CHECK")
    except NotSupportedError, ProgrammingError:  # It needs an ICU order, or its COLLATE clauses conflict.
        if not isinstance(check, InheritedCheck):
            raise
        table = replace(table, columns=tuple(replace(one, collation=check.collation) for one in table.columns))
        context, node, value = stored_expression(check.plain_expression, dictionary, table, rel, "CHECK")
    if not any(isinstance(part, Clock) for part in walk(value)):
        value = without_clock(value) if check.uses_session_zone else evaluated_in_utc(without_clock(value))
    return operators.boolean(context, node, value, "CHECK")


def is_corrected(table: Table, definition: IndexDef, dictionary: Dictionary) -> bool:
    """Whether a fallback binds the index's expressions to other operations. Its stored rows may then be duplicates."""

    def operations(text: str, overrides: Overrides | None) -> list[str]:
        with overriding(overrides):
            _, _, expr = new_expression(text, dictionary, table, 1, "an index expression")
        return [part.template for part in walk(expr) if isinstance(part, Call) and part.template != "{0}"]

    for (text, _), fallback in product(index_expressions(definition), fallbacks()):
        with suppress(Error):
            if operations(text, None) != operations(text, fallback):
                return True
    return False


def check_view(view: View, dictionary: Dictionary) -> list[str]:
    """Bind the query of one view and return its column names; raises what `check_views` raises."""
    names = [column.name for column in output_columns(checked_plan(dictionary, view))]
    if len(view.columns) > len(names):
        raise invalid_table("CREATE VIEW specifies more column names than columns")
    names[: len(view.columns)] = view.columns
    for name in names:
        if names.count(name) > 1:
            raise ProgrammingError(f'column "{name}" specified more than once', sqlstate=DUPLICATE_COLUMN)
    for key in sorted(dictionary.comments_on(view.name), key=lambda key: key.part):
        if key.kind == "COLUMN" and key.part not in names:
            message = f'column "{key.part}" of relation "{view.name}" does not exist'
            raise ProgrammingError(message, sqlstate=UNDEFINED_COLUMN, detail="A comment refers to this column.")
    return names
