"""Applies CREATE TABLE to a dictionary."""

from collections.abc import Container
from typing import Any

from exdbsql.schema.changes.alter_rules import with_column
from exdbsql.schema.changes.foreign_key_rules import complete_foreign_keys
from exdbsql.schema.changes.index_changes import add_exclusion, create_index
from exdbsql.schema.changes.type_rules import require_no_such_type, require_types
from exdbsql.schema.lexer.identifiers import combined_name, quote_name, quote_text
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.sequences import SequenceOptions, made_sequence
from exdbsql.schema.model.objects.table import Sequence, Table
from exdbsql.schema.model.statements.ddl_statements import CreateIndex, CreateTable
from exdbsql.schema.model.table_rules import TakenNames, complete_table, require_new_relation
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
    table = complete_table(table, TakenNames(taken, [one.name for one in sequences]), dictionary.tables_with_constraint)
    table = replace(complete_foreign_keys(table, dictionary), id=dictionary.next_table_id)
    numbered = {made.name: replace(made, id=table.id + 1 + i) for i, made in enumerate(sequences)}
    changed = dictionary.changed(
        tables=dictionary.tables.set(table.name, table),
        sequences=dictionary.sequences.updated(numbered),
        next_table_id=table.id + 1 + len(numbered),
    )
    for index in sorted(stmt.exclusions, key=lambda index: not index.name):
        made = add_exclusion(changed, table, index) if index.exclusion else create_index(changed, CreateIndex(index))
        changed = replace(made, version=changed.version)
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
        table = with_column(table, column, default=default, not_null=True)
    return table, sequence


def added_sequence(dictionary: Dictionary, sequence: Sequence) -> dict[str, Any]:
    """The fields of a dictionary that has a new sequence with the next ID."""
    made = replace(sequence, id=dictionary.next_table_id)
    return {"sequences": dictionary.sequences.set(made.name, made), "next_table_id": made.id + 1}
