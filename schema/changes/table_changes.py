"""Applies CREATE TABLE and DROP TABLE to a dictionary."""

from collections.abc import Container

from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.changes.exclusion_changes import add_exclusion
from exdbsql.schema.changes.foreign_key_rules import complete_foreign_keys, without_foreign_keys
from exdbsql.schema.changes.type_rules import require_no_such_type, require_types
from exdbsql.schema.changes.uses import dependency_lines, text_uses
from exdbsql.schema.lexer.identifiers import combined_name, quote_name, quote_text
from exdbsql.schema.model.ddl_statements import CreateTable, DropTable
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.object_errors import in_use, undefined_relation, wrong_kind
from exdbsql.schema.model.partition_references import keys_to_rows
from exdbsql.schema.model.refs import Ref
from exdbsql.schema.model.relation_names import TakenNames
from exdbsql.schema.model.sequences import SequenceOptions, made_sequence
from exdbsql.schema.model.table import Sequence, Table
from exdbsql.schema.model.table_rules import complete_table, require_new_relation
from exdbsql.schema.structures.copies import replace


def create_table(dictionary: Dictionary, stmt: CreateTable) -> Dictionary:
    """The dictionary with the table and the sequences of its columns."""
    taken = dictionary.relation_names()
    if stmt.if_not_exists and stmt.table.name in taken:
        return dictionary
    require_new_relation(stmt.table.name, taken)
    require_no_such_type(stmt.table.name, dictionary.types)
    require_types(stmt.table, dictionary)
    table = stmt.table
    sequences: list[Sequence] = []
    for column, options in stmt.sequences:
        table, sequence = with_own_sequence(
            table, column, options, TakenNames(taken, [made.name for made in sequences])
        )
        sequences.append(sequence)
    table = complete_table(table, TakenNames(taken, [made.name for made in sequences]))
    table = replace(complete_foreign_keys(table, dictionary), id=dictionary.next_table_id)
    numbered = {made.name: replace(made, id=table.id + 1 + i) for i, made in enumerate(sequences)}
    changed = dictionary.changed(
        tables=dictionary.tables.set(table.name, table),
        sequences=dictionary.sequences.updated(numbered),
        next_table_id=table.id + 1 + len(numbered),
    )
    for index in sorted(stmt.exclusions, key=lambda index: not index.name):
        changed = replace(add_exclusion(changed, table, index), version=changed.version)
    return changed


def with_own_sequence(
    table: Table, column: str, options: SequenceOptions, taken: Container[str]
) -> tuple[Table, Sequence]:
    """The table with the column taking values from a sequence of its own, and that sequence, without an id."""
    name = options.name or combined_name(table.name, (column,), "seq", TakenNames(taken, (table.name,)))
    require_new_relation(name, taken)
    sequence = replace(made_sequence(name, options), owned_by=(table.name, column))
    if options.serial:
        default = f"nextval({quote_text(quote_name(name))})"
        columns = tuple(replace(c, default=default, not_null=True) if c.name == column else c for c in table.columns)
        table = replace(table, columns=columns)
    return table, sequence


def drop_tables(dictionary: Dictionary, stmt: DropTable) -> Dictionary:
    """The dictionary without the tables, their indexes, and the sequences that their columns own."""
    gone = {name for name in stmt.names if name in dictionary.tables}
    for name in stmt.names:
        if name not in gone:
            _require_may_be_missing(dictionary, name, stmt.if_exists)
    if not gone:
        return dictionary
    owned = {made.name for name in gone for made in dictionary.sequences_of(name)}
    blocked = _references(dictionary, gone)
    if not stmt.cascade:
        _require_unused(dictionary, gone, blocked)
    tables = dictionary.tables.without(gone).updated(
        (child, without_foreign_keys(dictionary.tables[child], names)) for child, names in blocked.items()
    )
    return dictionary.changed(
        tables=tables,
        indexes=dictionary.indexes.without(index.name for name in gone for index in dictionary.indexes_of(name)),
        sequences=dictionary.sequences.without(owned),
    )


def _require_may_be_missing(dictionary: Dictionary, name: str, if_exists: bool) -> None:
    if name in dictionary.relation_names():
        found = dictionary.kind_of_relation(name)
        hint = f"Use DROP {found} to remove it." if found != "CONSTRAINT" else None
        raise wrong_kind(name, "a table", hint)
    if not if_exists:
        refuse_system_relation(name, "dropping")
        raise undefined_relation(name, dictionary.tables)


def _references(dictionary: Dictionary, gone: set[str]) -> dict[str, list[str]]:
    """By table that stays, the foreign keys that reference one that goes."""
    found: dict[str, list[str]] = {}
    for parent in sorted(gone):
        for child, key in keys_to_rows(dictionary, parent):
            if child.name not in gone and key.name not in found.get(child.name, ()):
                found.setdefault(child.name, []).append(key.name)
    return found


def _require_unused(dictionary: Dictionary, gone: set[str], references: dict[str, list[str]]) -> None:
    lines = [f"constraint {key} on table {child} depends on it" for child, keys in references.items() for key in keys]
    if lines:
        lines += dependency_lines(
            dictionary, {f"table {one}": text_uses(dictionary, Ref("relation", one)) for one in sorted(gone)}
        )
        raise in_use(f"table {', '.join(sorted(gone))}", lines)
