"""Applies ADD, SET and DROP IDENTITY to a dictionary."""

from exdbsql.schema.changes.alter_rules import column_error, column_of, with_column
from exdbsql.schema.changes.table_changes import added_sequence, with_own_sequence
from exdbsql.schema.errors import invalid_option
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.sequences import SequenceOptions, altered_sequence
from exdbsql.schema.model.objects.table import Sequence, Table
from exdbsql.schema.model.statements.ddl_actions import AddIdentity, DropIdentity, SetIdentity
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.versioning.overrides import overridable


def add_identity(dictionary: Dictionary, table: Table, action: AddIdentity) -> Dictionary:
    """Make the column an identity column with a new sequence. Existing rows keep their values."""
    column = column_of(table, action.name)
    if not column.type.is_integer:
        raise invalid_option("identity column type must be smallint, integer, or bigint")
    if not column.not_null:
        raise column_error(table, column.name, "must be declared NOT NULL before identity can be added")
    if column.identity is not None:
        raise column_error(table, column.name, "is already an identity column")
    if column.default is not None or column.generated is not None:
        raise column_error(table, column.name, "already has a default value")
    options = replace(action.options, type=column.type)
    _, sequence = with_own_sequence(table, column.name, options, dictionary.relation_names())
    # An identity column finds its sequence by ownership, so the sequence of a former serial column loses its owner.
    others = {
        other.name: replace(other, owned_by=None)
        for other in dictionary.sequences_of(table.name)
        if other.owned_by == sequence.owned_by
    }
    made = replace(dictionary, sequences=dictionary.sequences.updated(others))
    tables = made.tables.set(table.name, with_column(table, column.name, identity=action.identity))
    return made.changed(tables=tables, **added_sequence(made, sequence))


def set_identity(dictionary: Dictionary, table: Table, action: SetIdentity) -> Dictionary:
    """Change the kind of an identity column or the options of its sequence."""
    sequence = altered_sequence(identity_sequence(dictionary, table, action.name), action.options)
    identity = action.identity or table.column(action.name).identity
    return dictionary.changed(
        tables=dictionary.tables.set(table.name, with_column(table, action.name, identity=identity)),
        sequences=dictionary.sequences.set(sequence.name, sequence),
    )


@overridable
def with_sequence_type(dictionary: Dictionary, table: Table, name: str) -> Dictionary:
    """The dictionary in which the sequence of an identity column has the column's new type."""
    column = table.column(name)
    if column.identity is None:
        return dictionary
    sequence = identity_sequence(dictionary, table, name)
    if sequence.type == column.type:
        return dictionary
    typed = altered_sequence(sequence, SequenceOptions(type=column.type))
    return dictionary.changed(sequences=dictionary.sequences.set(typed.name, typed))


def drop_identity(dictionary: Dictionary, table: Table, action: DropIdentity) -> Dictionary:
    """Make an identity column an ordinary NOT NULL column and drop its sequence."""
    if action.if_exists and column_of(table, action.name).identity is None:
        return dictionary
    dropped = identity_sequence(dictionary, table, action.name).name
    return dictionary.changed(
        tables=dictionary.tables.set(table.name, with_column(table, action.name, identity=None)),
        sequences=dictionary.sequences.without((dropped,)),
    )


def identity_sequence(dictionary: Dictionary, table: Table, column: str) -> Sequence:
    """The sequence of an identity column. Any other column raises ProgrammingError 55000."""
    if column_of(table, column).identity is None:
        raise column_error(table, column, "is not an identity column")
    return next(one for one in dictionary.sequences_of(table.name) if one.owned_by == (table.name, column))
