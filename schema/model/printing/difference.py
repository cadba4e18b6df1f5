"""Describes the differences between two dictionaries, for example for a node whose join is rejected."""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Column, CommentKey, IndexDef, Sequence, Table, UniqueKey, View
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.printing.printer import (
    check_sql,
    create_index_sql,
    create_sequence_sql,
    create_type_sql,
    create_view_sql,
    foreign_key_sql,
    unique_key_sql,
)
from exdbsql.schema.model.printing.routine_printer import create_routine_sql, routine_comment_sql, trigger_sql
from exdbsql.schema.model.table_rules import without_includes
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.sql_types import SqlType


class Definitions(NamedTuple):
    """The definitions of a dictionary by name, with table and sequence IDs set to 0."""

    types: Mapping[str, SqlType]
    tables: Mapping[str, Table]
    indexes: Mapping[str, IndexDef]
    sequences: Mapping[str, Sequence]
    views: Mapping[str, View]
    comments: Mapping[CommentKey, str]
    routines: Mapping[str, tuple[Routine, ...]]
    triggers: Mapping[str, tuple[Trigger, ...]]

    def without_skipped_clauses(self) -> Definitions:
        """The definitions without the INCLUDE of keys and the comment on public."""
        return self._replace(
            tables={name: without_includes(table) for name, table in self.tables.items()},
            comments={key: text for key, text in self.comments.items() if not key.is_public_schema},
        )


class Sides(NamedTuple):
    """The phrases that identify the two dictionaries in messages."""

    here: str = "on this side"
    there: str = "on the other side"


SIDES: Final = Sides()


def differences(mine: Definitions, theirs: Definitions, sides: Sides) -> list[str]:
    """A line per difference between the definitions here and there."""
    return [
        *_compare(mine.types, theirs.types, "type {}", sides, _printed(create_type_sql)),
        *_compare(mine.tables, theirs.tables, "table {}", sides, _table_differences),
        *_compare(_indexes(mine), _indexes(theirs), "index {}", sides, _printed(create_index_sql)),
        *_compare(mine.sequences, theirs.sequences, "sequence {}", sides, _printed(_sequence)),
        *_compare(mine.views, theirs.views, "view {}", sides, _printed(create_view_sql)),
        *_compare(_comments(mine), _comments(theirs), "comment on {}", sides, _printed(repr)),
        *_compare(_code(mine), _code(theirs), "{}", sides, _printed(str)),
    ]


def _indexes(definitions: Definitions) -> dict[str, IndexDef]:
    """The indexes without their methods and key rules. Stored indexes may lack a method or the padding rule."""

    def declared(index: IndexDef) -> IndexDef:
        columns = tuple(replace(one, key_rule=None, ignores_padding=False) for one in index.columns)
        return replace(index, columns=columns).as_btree()

    return {name: declared(index) for name, index in definitions.indexes.items()}


def _compare[Named](
    mine: Mapping[str, Named],
    theirs: Mapping[str, Named],
    called: str,
    sides: Sides,
    inner: Callable[[str, Named, Named, Sides], list[str]],
) -> list[str]:
    lines: list[str] = []
    for name in sorted(mine.keys() | theirs.keys()):
        what = called.format(name)
        if name not in theirs:
            lines.append(f"{what}: only {sides.here}")
        elif name not in mine:
            lines.append(f"{what}: only {sides.there}")
        elif mine[name] != theirs[name]:
            lines.extend(inner(what, mine[name], theirs[name], sides))
    return lines


def _table_differences(what: str, mine: Table, theirs: Table, sides: Sides) -> list[str]:
    lines = []
    mine, theirs = _with_declared_key(mine), _with_declared_key(theirs)
    if mine.kind is not theirs.kind:
        lines.append(_both(what, mine.kind.value, theirs.kind.value, sides))
    lines += _compare(_columns(mine), _columns(theirs), f"{what}: column {{}}", sides, _printed(_describe))
    if not lines and mine.column_names != theirs.column_names:
        lines.append(f"{what}: the column order differs")
    if mine.enforces_references != theirs.enforces_references:
        lines.append(f"{what}: foreign keys are disabled {sides.there if mine.enforces_references else sides.here}")
    if (mine.partition_key, mine.partition_of) != (theirs.partition_key, theirs.partition_of):
        lines.append(f"{what}: the partitioning differs")
    if mine.primary_key != theirs.primary_key:
        lines.append(_both(what, f"primary key {_key(mine.primary_key)}", _key(theirs.primary_key), sides))
    return lines + _compare(_constraints(mine), _constraints(theirs), f"{what}: constraint {{}}", sides, _printed(str))


def _with_declared_key(table: Table) -> Table:
    """The table with its primary key in one form. A key on a padded column is stored among the unique keys."""
    if (key := table.declared_primary_key) is None:
        return table
    uniques = tuple(one for one in table.uniques if one != key)
    return replace(table, primary_key=replace(key, is_primary=False), uniques=uniques)


def _columns(table: Table) -> dict[str, Column]:
    """Canonical DDL cannot declare that a bpchar column keeps its padding, so both forms count as equal."""
    columns = {one.name: one for one in table.columns}
    for one in table.columns:
        if one.keeps_padding or (one.type.element or one.type).trimmed:
            columns[one.name] = replace(one, type=one.type.unconstrained, key_rule=None)
    return columns


def _constraints(table: Table) -> dict[str, str]:
    uniques = {key.name: unique_key_sql(key, primary=key.is_primary) for key in table.uniques}
    checks = {check.name: check_sql(check) for check in table.checks}
    return uniques | checks | {key.name: foreign_key_sql(key) for key in table.foreign_keys}


def _sequence(sequence: Sequence) -> str:
    owner = f" OWNED BY {'.'.join(sequence.owned_by)}" if sequence.owned_by else ""
    return create_sequence_sql(sequence) + owner


def _comments(made: Definitions) -> dict[str, str]:
    return {f"{key.kind.lower()} {key.name}{'.' if key.part else ''}{key.part}": t for key, t in made.comments.items()}


def _code(made: Definitions) -> dict[str, str]:
    routines = {
        f"{one.kind} {one}": "; ".join([create_routine_sql(replace(one, qualifiers=())), *routine_comment_sql(one)])
        for group in made.routines.values()
        for one in group
    }
    triggers = (one for group in made.triggers.values() for one in group)
    return routines | {f"trigger {one.name} on {one.relation}": "; ".join(trigger_sql(one)) for one in triggers}


def _key(key: UniqueKey | None) -> str:
    return unique_key_sql(key, primary=True).replace("PRIMARY KEY", key.name, 1) if key else "none"


def _describe(column: Column) -> str:
    default = f" default {column.default}" if column.default is not None else ""
    generated = f" generated always as ({column.generated}) {column.generation_kind}" if column.generated else ""
    identity = f" generated {column.identity.value.lower()} as identity" if column.identity else ""
    declared = str(column.domain or column.type) + (f' collate "{column.collation}"' if column.collation else "")
    return f"{declared}{default}{generated}{identity}{' not null' if column.not_null else ''}"


def _printed[Named](to_sql: Callable[[Named], str]) -> Callable[[str, Named, Named, Sides], list[str]]:
    """DDL text lacks the time zone of a check, so definitions can differ and print alike."""

    def lines(what: str, mine: Named, theirs: Named, sides: Sides) -> list[str]:
        here, there = to_sql(mine), to_sql(theirs)
        return [_both(what, here, there, sides)] * (here != there)

    return lines


def _both(what: str, mine: str, theirs: str, sides: Sides) -> str:
    return f"{what}: {mine} {sides.here}, {theirs} {sides.there}"
