"""Validates the expressions of definitions, so that CREATE and ALTER report errors before the first INSERT.

This covers defaults, CHECK constraints, generated columns, and index expressions and predicates. Generated columns and
indexes store their values, which must be the same on every node. They must not be volatile.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from exdbsql.engine.mvcc.indexing.index_methods import column_classes, find_class, missing_class
from exdbsql.engine.query.binder.definitions import (
    IMMUTABLE_PLACES,
    ROW_REL,
    bound_check,
    bound_default,
    bound_generated,
    new_expression,
    stored_expression,
)
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.definitions.index_functions import (
    bound_condition,
    bound_expression,
    index_function,
    part_types,
)
from exdbsql.engine.query.definitions.index_routines import check_routines_kept, check_search_casts
from exdbsql.engine.query.functions.preset_settings import SETTINGS
from exdbsql.engine.query.ir.expressions import Call, Clock, Const, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.volatility import called_routines, may_move
from exdbsql.engine.query.semantics.operators import assigned, boolean
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError, invalid_object
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import user_type
from exdbsql.schema.model.objects.domains import as_table
from exdbsql.schema.model.objects.routines import Routine, shown_type
from exdbsql.schema.model.objects.table import BUILT_IN_METHODS, Check, Exclusion, IndexColumn, IndexDef, Table
from exdbsql.schema.model.text.collate_clauses import collate_clauses
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.model.text.references import referenced_types
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.nested_types import is_user_defined
from exdbsql.schema.types.pseudo_types import POLYMORPHIC
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.values.spans import OPERATORS
from exdbsql.schema.versioning.overrides import overridable


def check_definitions(before: Dictionary, made: Dictionary) -> None:
    """Bind the expressions of what is in `made` and is not so in `before`.

    Raises:
        ProgrammingError: 42883, 42703, 42804 and what else binding finds; 42P17, volatile where it must not be.
        NotSupportedError: what exdbsql lacks.
    """
    check_routines_kept(before, made)
    _check_new_expressions(before, made)
    check_search_casts(before, made)
    for name in before.types.changed_keys(made.types):
        if isinstance(domain := made.types.get(name), Domain) and before.types.get(name) != domain:
            _check_table(as_table(domain), None, made)
    indexes = {name for name in before.indexes.changed_keys(made.indexes) if name in made.indexes}
    for name in before.tables.changed_keys(made.tables):
        if name in made.tables:
            old, table = before.tables.get(name), made.tables[name]
            keeps_columns = old is not None and table.columns[: len(old.columns)] == old.columns
            _check_table(table, old if keeps_columns else None, made)
            indexes.update(() if keeps_columns else (index.name for index in made.indexes_of(name)))
    for index in (made.indexes[name] for name in sorted(indexes)):
        # Temporary tables borrow indexes without their tables.
        if (not index.is_plain or index.method != "btree") and index.table in made.tables:
            _check_index(index, made)


def _check_new_expressions(before: Dictionary, made: Dictionary) -> None:
    """Bind the added expressions without the allowances that stored ones have."""
    stored = {(place, text) for _, place, text in _changed_expressions(before, made)}
    for table, place, text in _changed_expressions(made, before):
        old = before.tables.get(table.name, table)
        renames_column = len(old.columns) == len(table.columns) and old.column_names != table.column_names
        if (place, text) not in stored and not renames_column:
            with _placed(text):
                _, _, value = new_expression(text, made, table, ROW_REL, place)
            if place in IMMUTABLE_PLACES:
                _require_immutable(value, text, place)


def _changed_expressions(dictionary: Dictionary, other: Dictionary) -> list[tuple[Table, str, str]]:
    """The table, place and text of each expression in the tables and indexes that differ in `other`."""
    found: list[tuple[Table, str, str | None]] = []
    for table in map(dictionary.tables.get, other.tables.changed_keys(dictionary.tables)):
        if table is not None:
            for column in table.columns:
                found += [(table, "DEFAULT", column.default), (table, "GENERATED", column.generated)]
            found += [(table, "CHECK", check.expression) for check in table.checks]
    for index in map(dictionary.indexes.get, other.indexes.changed_keys(dictionary.indexes)):
        if index is not None and index.table in dictionary.tables:
            table = dictionary.tables[index.table]
            found += [(table, "an index expression", part.expression) for part in index.columns]
            found.append((table, "an index predicate", index.where))
    return [(table, place, text) for table, place, text in found if text is not None]


def _check_table(table: Table, checked: Table | None, dictionary: Dictionary) -> None:
    """Bind the expressions of a table, except those of `checked`, an earlier definition whose columns it keeps."""
    first = 0 if checked is None else len(checked.columns)
    for position, column in enumerate(table.columns[first:], first):
        if column.default is not None:
            with _placed(column.default):
                bound_default(dictionary, table, position)
        if column.generated is not None:
            with _placed(column.generated):
                _, _, value = stored_expression(column.generated, dictionary, table, ROW_REL, "GENERATED")
                _require_immutable(value, column.generated, "GENERATED")
                bound_generated(dictionary, table, position, ROW_REL)
                if column.is_virtual:
                    _require_built_in(value)
    known = set() if checked is None else {check.expression for check in checked.checks}
    for check in table.checks:
        if check.expression not in known:
            with _placed(check.expression):
                bound_check(dictionary, table, check)


def _require_built_in(value: Expr) -> None:
    if any(called_routines(value)):
        raise NotSupportedError("generation expression uses user-defined function", hint="Declare the column STORED.")
    types = (part.type for part in walk(value) if isinstance(part, Expr) and part.type is not None)
    if any(is_user_defined(one.element or one) for one in types):
        raise NotSupportedError("generation expression uses user-defined type", hint="Declare the column STORED.")


def _check_index(index: IndexDef, dictionary: Dictionary) -> None:
    table = dictionary.tables[index.table]
    for part in index.columns:
        if part.expression is not None:
            with _placed(part.expression):
                value = bound_expression(table, part.expression, dictionary)
            _require_immutable(value, part.expression, "an index expression")
    if index.where is not None:
        with _placed(index.where):
            value = bound_condition(table, index.where, dictionary)
        _require_immutable(value, index.where, "an index predicate")
    types = part_types(table, index, dictionary)
    if index.exclusion is not None:
        _check_exclusion(index, index.exclusion, types, dictionary)
    column_classes(index, types)
    index_function(table, index, dictionary)


def _check_exclusion(index: IndexDef, exclusion: Exclusion, types: Sequence[SqlType], dictionary: Dictionary) -> None:
    """Check the method, operator classes and operators of a new EXCLUDE constraint, as PostgreSQL does.

    It raises 0A000 for the method, 42704 for a missing class, and 42883 or 42809 for an operator.
    """
    if index.method not in BUILT_IN_METHODS:
        column_classes(index, types)
    if (feature := _missing_feature(index)) is not None:
        raise NotSupportedError(f'access method "{index.method}" does not support {feature}')
    for part, kind, operator in zip(index.columns, types, exclusion.operators, strict=True):
        family, members = _family(index, part, kind, dictionary)
        operand = f"({part.expression or quote_name(part.name)})"
        new_expression(
            f"{operand} {operator} {operand}", dictionary, dictionary.tables[index.table], ROW_REL, "EXCLUDE"
        )
        if operator in members:
            continue
        named = f"operator {operator}({kind.name},{kind.name})"
        if operator in OPERATORS:
            message = f'{named} is not a member of operator family "{family}"'
            detail = "The exclusion operator must be related to the index operator class for the constraint."
        else:
            message = f"{named} is not commutative"
            detail = "Only commutative operators can be used in exclusion constraints."
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE, detail=detail)


def _missing_feature(index: IndexDef) -> str | None:
    method = index.method
    for is_missing, feature in (
        (method == "hash" and index.include, "included columns"),
        (method in ("hash", "spgist") and len(index.columns) > 1, "multicolumn indexes"),
        (method not in ("btree", "hash", "gist", "spgist"), "exclusion constraints"),
        (method != "btree" and any(part.descending for part in index.columns), "ASC/DESC options"),
        (method != "btree" and any(part.nulls_swapped for part in index.columns), "NULLS FIRST/LAST options"),
    ):
        if is_missing:
            return feature
    return None


def _family(index: IndexDef, part: IndexColumn, kind: SqlType, dictionary: Dictionary) -> tuple[str, tuple[str, ...]]:
    """The name of a part's operator class, and the operators that the constraint may use."""
    if index.method in ("btree", "hash"):
        return part.operator_class or f"{kind.name}_ops", ("=",)
    database = None if dictionary.tables[index.table].is_temporary else split_name(index.table)[0]
    installed = [bare_name(name) for name in dictionary.extensions if database in (None, split_name(name)[0])]
    found = find_class(index.method, part.operator_class, kind, installed)
    if found is None:
        raise missing_class(index.method, part.operator_class, kind)
    if not (found.excludes and kind.has_order):
        raise NotSupportedError(f"an EXCLUDE constraint on the type {kind.name} is not supported with {index.method}")
    return found.name, found.excludes


@contextmanager
def _placed(text: str) -> Iterator[None]:
    """Positions in errors are those in the expression; it was bound behind the word SELECT."""
    try:
        yield
    except Error as error:
        if error.position is not None:
            error.position = max(0, error.position - len("SELECT "))
        error.statement = text
        raise


def is_volatile(value: Expr) -> bool:
    """Whether an expression may give another value each time, or on each node."""
    return any(isinstance(part, Clock) or _is_volatile_call(part) for part in walk(value))


@overridable
def needs_transaction(value: Expr) -> bool:
    """Whether an expression is volatile or reads any setting, so that only a statement's transaction can evaluate it."""
    return is_volatile(value) or any(isinstance(part, Call) and "(txn" in part.template for part in walk(value))


def _is_volatile_call(part: object) -> bool:
    if isinstance(part, Call) and part.routine is not None:
        return part.routine.routine.volatility != "immutable"
    if isinstance(part, Call) and part.name == "current_setting" and "txn" in part.template:
        # Stored indexes and generated columns may read the preset options, which have a value without a session.
        name = part.args[0]
        return not (isinstance(name, Const) and str(name.value).lower() in SETTINGS)
    return isinstance(part, Call) and (part.volatility != "immutable" or "txn." in part.template)


def _require_immutable(value: Expr, text: str, place: str) -> None:
    if is_volatile(value):
        message = IMMUTABLE_PLACES[place]
        raise invalid_object(message, detail=f"The expression is {text}.")


def check_row_filter(dictionary: Dictionary, table: Table, text: str) -> None:
    """Raise an error unless a publication can evaluate a condition later, without a session."""
    with _placed(text):
        context, node, value = new_expression(text, dictionary, table, ROW_REL, "PUBLICATION WHERE")
        boolean(context, node, value, "PUBLICATION WHERE")
    names = referenced_columns(text)
    columns = [one for one in table.columns if one.name in names]
    collations = {one.collation for one in columns} | {parts[-1] for parts, _, _ in collate_clauses(text)}
    refused = {
        "System columns and whole rows": len(columns) < len(names),
        "User-defined types": any(map(user_type, columns)) or referenced_types(text) & dictionary.types.keys(),
        "User-defined collations": collations & dictionary.collations.keys(),
        "User-defined or built-in mutable functions": needs_transaction(value) or any(called_routines(value)),
    }
    for what in filter(refused.get, refused):
        raise NotSupportedError("invalid publication WHERE expression", detail=f"{what} are not allowed.")


def check_is_volatile(dictionary: Dictionary, table: Table, check: Check) -> bool:
    """Whether a row that a CHECK has let in may break it later, or on another node."""
    return needs_transaction(bound_check(dictionary, table, check))


def check_is_immutable(dictionary: Dictionary, table: Table, check: Check) -> bool:
    """Whether a CHECK could be the condition of an index. Unlike `check_is_volatile`, this trusts IMMUTABLE routines."""
    return not is_volatile(bound_check(dictionary, table, check))


def change_is_volatile(dictionary: Dictionary, table: Table, using: str) -> bool:
    """Whether what USING computes over a row of `table` may be another value each time."""
    return needs_transaction(new_expression(using, dictionary, table, ROW_REL, "ALTER TABLE")[2])


def default_is_volatile(dictionary: Dictionary, table: Table, position: int) -> bool:
    """Whether the default of a column may be another one each time."""
    return is_volatile(bound_default(dictionary, table, position))


def default_is_stable(dictionary: Dictionary, table: Table, position: int) -> bool:
    """Whether a default has the same value for all rows of a statement."""
    return may_move(bound_default(dictionary, table, position))


def check_defaults(routine: Routine, dictionary: Dictionary) -> None:
    """Raise the errors of binding, or 42804, unless each default fits its argument."""
    for one in routine.arguments:
        if one.default is None:
            continue
        context, node, value = new_expression(one.default, dictionary, None, 1, "DEFAULT")
        try:
            if one.type not in POLYMORPHIC:
                in_utc(assigned, context, node, value, base_and_domain(routine_type(dictionary, one.type))[0], "")
        except ProgrammingError as error:
            message = f"argument of DEFAULT must be type {shown_type(one.type)}, not type {value.known_type.name}"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH) from error
