"""Validates table and index definitions and names their unnamed constraints.

Each rule is a separate function, so the parser can report its error with a position. `complete_table` and
`complete_index` apply all rules, for definitions that were not parsed from text. The SQLSTATEs are PostgreSQL's.
"""

from collections.abc import Callable, Collection, Container, Iterable, Mapping
from itertools import count
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import check_name, combined_name, did_you_mean
from exdbsql.schema.lexer.stored_names import OVERLOAD_ID, SEPARATOR, bare_name, sibling_name
from exdbsql.schema.model.counters import check_counters, refuse_counters
from exdbsql.schema.model.objects.conflict_policy import NO_POLICY, not_distributed
from exdbsql.schema.model.objects.extensions import is_member_call
from exdbsql.schema.model.objects.table import (
    ORDERED_METHODS,
    Check,
    ForeignKey,
    IndexColumn,
    IndexDef,
    Table,
    TableKind,
    UniqueKey,
)
from exdbsql.schema.model.text.canonical import called_function
from exdbsql.schema.model.text.expressions import check_expression, referenced_columns
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS
from exdbsql.schema.types.sql_types import JSON, SqlType
from exdbsql.schema.versioning.overrides import has_current_rules, overridable

MAX_COLUMNS: Final = 1600
MAX_KEY_COLUMNS: Final = 32


def require_new_column(name: str, known: Collection[str]) -> None:
    """A table's columns have different names (42701), and are at most 1600 (54011)."""
    check_name(name)
    if name in known:
        raise ProgrammingError(f'column "{name}" specified more than once', sqlstate=sqlstate.DUPLICATE_COLUMN)
    if len(known) >= MAX_COLUMNS:
        raise ProgrammingError(f"tables can have at most {MAX_COLUMNS} columns", sqlstate=sqlstate.TOO_MANY_COLUMNS)


def require_key_column(name: str, known: Collection[str], before: Collection[str]) -> None:
    """A key's columns exist (42703), each once (42701), at most 32 (54011)."""
    if name not in known:
        message = f'column "{name}" named in key does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN, hint=did_you_mean(name, known))
    if name in before:
        raise ProgrammingError(f'column "{name}" appears twice in the key', sqlstate=sqlstate.DUPLICATE_COLUMN)
    if len(before) >= MAX_KEY_COLUMNS:
        raise ProgrammingError(f"a key can have at most {MAX_KEY_COLUMNS} columns", sqlstate=sqlstate.TOO_MANY_COLUMNS)


def require_order(name: str, sql_type: SqlType) -> None:
    """A key's values can be compared (42704, as PostgreSQL puts it)."""
    if not sql_type.has_order:
        message = f'column "{name}" cannot be part of a key: the type {sql_type} has no order'
        hint = "Use jsonb." if sql_type == JSON else None
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint)


def require_single_primary_key(table: str, *, exists: bool) -> None:
    """A table has at most one primary key (42P16)."""
    if exists:
        message = f'multiple primary keys for table "{table}" are not allowed'
        raise ProgrammingError(message, sqlstate=sqlstate.INVALID_TABLE_DEFINITION)


def require_new_constraint(table: str, name: str, known: Container[str]) -> None:
    """A table's constraints have different names (42710)."""
    check_name(name)
    if name in known:
        message = f'constraint "{name}" for relation "{table}" already exists'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)


def complete_table(table: Table, taken: Container[str], holders: Callable[[str], list[Table]]) -> Table:
    """`table` with the rules checked, all constraints named, and NOT NULL on the columns of the primary key.

    `taken`: names of all tables, indexes and keys of the dictionary, which no key of this table may bear (42P07).
    `holders`: gives the tables that have a constraint of a name.
    """
    check_name(table.name)
    types: dict[str, SqlType] = {}
    for column in table.columns:
        require_new_column(column.name, types)
        types[column.name] = column.type
    for key in table.unique_keys:
        _check_key(key.columns, types)
        for name in key.include:
            require_key_column(name, types, ())
    _check_policy(table)
    check_counters(table)
    primary = table.declared_primary_key.columns if table.declared_primary_key else ()
    columns = tuple(replace(c, not_null=True) if c.name in primary and not c.not_null else c for c in table.columns)
    return _name_constraints(replace(table, columns=columns), taken, _OtherConstraints(table.name, holders))


def _check_policy(table: Table) -> None:
    if table.on_conflict != NO_POLICY and table.kind is not TableKind.DISTRIBUTED:
        raise not_distributed()
    if table.strict_conflicts and table.kind is not TableKind.DISTRIBUTED:
        raise not_distributed("strict_conflicts")
    if table.on_error != "abort" and table.kind is not TableKind.DISTRIBUTED:
        raise not_distributed("on_error")
    if (name := table.on_conflict.column) is None:
        return
    if not table.has_column(name):
        message, hint = f'column "{name}" named in on_conflict does not exist', did_you_mean(name, table.column_names)
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN, hint=hint)
    column = table.column(name)
    if not column.type.has_order:
        message = f'on_conflict cannot compare column "{name}": the type {column.type} has no order'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_FUNCTION)
    if column.collation not in (None, *CODE_POINT_COLLATIONS):
        message = f'on_conflict cannot compare column "{name}", which has an ICU collation'
        raise NotSupportedError(message, detail="Its order can differ between the nodes.")


@overridable
def complete_index(index: IndexDef, table: Table, taken: Container[str]) -> IndexDef:
    """`index` with the rules checked and a name."""
    types = {column.name: column.type for column in table.columns}
    if not index.columns:
        _check_key((), types)
    names = tuple(column.name for column in index.columns if column.expression is None)
    for position, name in enumerate(names):
        require_key_column(name, types, () if index.exclusion else names[:position])
        if index.method in ORDERED_METHODS:
            require_order(name, types[name])
    for name in index.include:
        if name not in types:
            message = f'column "{name}" does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN, hint=did_you_mean(name, types))
    for text, place in index_expressions(index):
        check_expression(text, table.name, table.column_names, place)
    refuse_counters_in(index, table)
    if not index.name:
        suffix = "excl" if index.exclusion else "idx"
        parts = name_parts(map(_part_name, index.columns), index.include)
        return replace(index, name=combined_name(index.table, parts, suffix, taken))
    check_name(index.name)
    require_new_relation(index.name, taken)
    return index


def refuse_counters_in(index: IndexDef, table: Table) -> None:
    """Raise ProgrammingError 42P16 if a unique or exclusion index reads a counter."""
    if table.counters and (index.unique or index.exclusion):
        refuse_counters(table, (one.name for one in index.columns if one.expression is None), "a key")
        for text, _ in index_expressions(index):
            refuse_counters(table, referenced_columns(text), "a key")


def index_expressions(index: IndexDef) -> list[tuple[str, str]]:
    """The expressions of an index and its condition, each with what to call it in errors."""
    found = [(column.expression, "index expressions") for column in index.columns if column.expression is not None]
    return found + ([(index.where, "index predicates")] if index.where is not None else [])


def name_parts(columns: Iterable[str], include: Iterable[str]) -> list[str]:
    """What the columns of an index or a key give to its default name. A repeated part gets a number."""
    if not has_current_rules():
        return list(columns)
    parts: list[str] = []
    for name in (*columns, *include):
        parts.append(next(one for number in count() if (one := f"{name}{number or ''}") not in parts))
    return parts


def _part_name(column: IndexColumn) -> str:
    """What a part of an index gives to its chosen name: the column, the function that is called, or ``expr``."""
    if column.expression is None:
        return column.name
    is_stored = (
        SEPARATOR in column.expression or is_member_call(column.expression) or OVERLOAD_ID.match(column.expression)
    )
    is_qualified = column.expression.startswith("pg_catalog.") and has_current_rules()
    root = next(trees(column.expression))[1] if is_stored or is_qualified else None
    return bare_name(root.name) if isinstance(root, nodes.Call) else called_function(column.expression) or "expr"


def require_new_relation(name: str, taken: Container[str]) -> None:
    """Tables, indexes and keys share one namespace (42P07)."""
    if name in taken:
        raise ProgrammingError(f'relation "{name}" already exists', sqlstate=sqlstate.DUPLICATE_TABLE)


def default_check_name(table: str, expression: str, taken: Container[str] = ()) -> str:
    """The name of an unnamed CHECK: with the column's name where the expression has exactly one."""
    columns = referenced_columns(expression)
    return combined_name(table, columns if len(columns) == 1 else (), "check", taken)


def _check_key(columns: tuple[str, ...], known: Mapping[str, SqlType]) -> None:
    if not columns:
        raise ProgrammingError("a key needs at least one column", sqlstate=sqlstate.INVALID_TABLE_DEFINITION)
    for position, name in enumerate(columns):
        require_key_column(name, known, columns[:position])
        require_order(name, known[name])


class _OtherConstraints:
    """The names of the constraints of other tables, which a default name avoids. In logged DDL it does not."""

    def __init__(self, table: str, holders: Callable[[str], list[Table]]) -> None:
        self._table, self._holders = table, holders

    def __contains__(self, name: object) -> bool:
        return has_current_rules() and any(one.name != self._table for one in self._holders(str(name)))


def _name_constraints(table: Table, taken: Container[str], others: Container[str]) -> Table:
    """Unnamed constraints named as PostgreSQL does, in the order primary key, unique, check; explicit names first."""
    own: set[str] = set()
    relations = TakenNames((table.name,), taken)
    for name in table.constraint_names:
        if name:
            require_new_constraint(table.name, name, own)
            own.add(name)
    for key in table.unique_keys:
        if key.name:
            require_new_relation(key.name, relations)

    def named(one: UniqueKey | Check | ForeignKey) -> UniqueKey | Check | ForeignKey:
        if one.name:
            return one
        if isinstance(one, Check):
            name = default_check_name(table.name, one.expression, TakenNames(own, others))
        elif isinstance(one, ForeignKey):
            name = combined_name(table.name, one.columns, "fkey", TakenNames(own, others))
        elif one is table.primary_key or one.is_primary:
            name = combined_name(table.name, (), "pkey", TakenNames(relations, own))
        else:
            name = combined_name(table.name, name_parts(one.columns, one.include), "key", TakenNames(relations, own))
        own.add(name)
        return replace(one, name=name)

    return with_constraints(table, named)


def has_unique_key(table: Table, columns: Iterable[str], indexes: Iterable[IndexDef] = ()) -> bool:
    """Whether a foreign key can reference the columns, through a constraint of the table or one of `indexes`."""
    wanted = set(columns)
    return any(set(key.columns) == wanted for key in table.certain_keys) or any(
        index.table == table.name and index.unique and index.is_plain and set(index.column_names) == wanted
        for index in indexes
    )


def with_constraint_names(table: Table) -> Table:
    """The table with the stored names of its constraints in its own schema."""
    return with_constraints(table, lambda one: replace(one, name=sibling_name(table.name, one.name)))


def with_constraints(table: Table, change: Callable[[Any], Any]) -> Table:
    """The table with its keys, checks and foreign keys replaced, in this order. None removes one."""
    return replace(
        table,
        primary_key=table.primary_key and change(table.primary_key),
        uniques=tuple(filter(None, map(change, table.uniques))),
        checks=tuple(filter(None, map(change, table.checks))),
        foreign_keys=tuple(filter(None, map(change, table.foreign_keys))),
    )


def without_includes(table: Table) -> Table:
    """The table whose keys have no INCLUDE."""
    return with_constraints(table, lambda one: replace(one, include=()) if isinstance(one, UniqueKey) else one)


class TakenNames:
    """The names that are in any of several containers and are not `freed`. Nothing is copied."""

    __slots__ = ("_containers", "_freed")

    def __init__(self, *containers: Container[str], freed: Container[str] = ()) -> None:
        self._containers = containers
        self._freed = freed

    def __contains__(self, name: object) -> bool:
        return name not in self._freed and any(name in names for names in self._containers)
