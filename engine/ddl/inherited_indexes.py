"""Finds the indexes whose entries stay valid under a new definition of their table.

Names do not matter. Two indexes have the same entries if they apply the same expressions to columns that keep their
values, under unchanged types and routines. An index with a reported problem is built again, which checks its rows.
"""

import re
from collections.abc import Mapping

from exdbsql.engine.ddl.widening import keeps_values
from exdbsql.engine.mvcc.indexing.index_inputs import read_positions
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_index import COMPANION, with_companions
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import compiles_current_values, unique_definitions
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.named_routines import named_objects
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Column, IndexDef, Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.model.text.expressions import with_renamed_columns

Inherited = dict[str, Index | None]
"""By the name of each index of a new definition, the index that has its entries, or None if it needs a build."""


def inherited_indexes(
    old: StoredTable, before: Dictionary, table: Table, made: Dictionary, mapping: RowMapping
) -> Inherited | None:
    """Match the indexes of `table` with those of `old`. Return None if rows may get other keys."""
    former = old.definition
    kept = {
        column.name: former.columns[source.position]
        for column, source in zip(table.columns, mapping.sources, strict=True)
        if source.position is not None and source.is_plain and keeps_values(former.columns[source.position], column)
    }
    key = [kept.get(table.columns[at].name) for at in table.key_positions]
    if key != [former.columns[at] for at in former.key_positions] or not compiles_current_values():
        return None
    names = {name: column.name for name, column in kept.items()}
    unchanged = {name: name for name in former.column_names}  # Both sides then quote names alike.
    available: dict[object, list[Index]] = {}
    for index in old.indexes.values():
        if not (isinstance(index, ComputedIndex) and (index.failure or index.warnings)):
            available.setdefault(_signature(_definition_of(index), unchanged), []).append(index)
    found: Inherited = {}
    for definition in [*unique_definitions(table), *with_companions(table, made)]:
        is_unaffected = _is_unaffected(definition, table, kept, before, made)
        same = available.get(_signature(definition, names)) if is_unaffected else None
        found[definition.name] = same.pop(0) if same else None
    return found


def _definition_of(index: Index) -> IndexDef:
    return IndexDef(
        index.name,
        index.store.name,
        index.definition,
        index.unique,
        index.where,
        nulls_not_distinct=index.nulls_equal,
        method=index.method,
        exclusion=index.exclusion if isinstance(index, ExclusionIndex) else None,
    )


def _signature(index: IndexDef, names: Mapping[str, str]) -> object:
    """All of a definition that determines the entries, with the columns under their former `names`."""
    parts = tuple(
        (
            part.expression and with_renamed_columns(part.expression, names),
            None if part.expression else names.get(part.name, part.name),
            (part.descending, part.nulls_swapped, part.operator_class, part.class_sql, part.ignores_padding),
            (part.collation, part.key_rule),
        )
        for part in index.columns
    )
    where, is_companion = index.where and with_renamed_columns(index.where, names), index.name.endswith(COMPANION)
    return parts, where, index.unique, index.nulls_not_distinct, index.method, index.exclusion, is_companion


def _is_unaffected(
    index: IndexDef, table: Table, kept: Mapping[str, Column], before: Dictionary, made: Dictionary
) -> bool:
    """Whether an index reads only kept columns, and its expressions mean what they meant before."""
    positions = read_positions(table, index)
    columns = [table.columns[at] for at in positions]
    if any(column.name not in kept for column in columns):
        return False
    text = " ".join(text for text, _ in index_expressions(index))
    if not text:
        return True
    if isinstance(positions, range):  # It may read the whole row, with the names of its columns.
        return False
    if any(map(before.types.__contains__, before.types.changed_keys(made.types))):
        return False
    changed = before.routines.changed_keys(made.routines)
    if changed and not _may_reach(index, before, made).isdisjoint(changed):
        return False
    has_other_types = any(column.type.name != kept[column.name].type.name for column in columns)
    return not (has_other_types and _may_tell_text_from_varchar(text, columns, made))


def _may_reach(index: IndexDef, *dictionaries: Dictionary) -> set[str]:
    """The names of the routines that the expressions of an index may call, at any depth."""
    callers = [Routine(index.name, body=text) for text, _ in index_expressions(index)]
    return {name for known in dictionaries for name in named_objects(known, callers)[0]}


def _may_tell_text_from_varchar(text: str, columns: list[Column], made: Dictionary) -> bool:
    """The two differ in a comparison with char(n), and in the choice among overloaded routines."""
    return (
        any(column.type.name == "character" for column in columns)
        or re.search(r"\b(bpchar|char|character(?! varying))\b", text, re.IGNORECASE) is not None
        or any(len(routines) > 1 and bare_name(name) in text for name, routines in made.routines.items())
    )
