"""Applies ADD, SET and DROP IDENTITY to a dictionary."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.alter_rules import column_of
from exdbsql.schema.changes.table_changes import with_own_sequence
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.ddl_actions import AddIdentity, DropIdentity, SetIdentity
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.sequences import SequenceOptions, altered_sequence
from exdbsql.schema.model.table import Identity, Sequence, Table
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.versioning.overrides import overridable


def add_identity(dictionary: Dictionary, table: Table, action: AddIdentity) -> Dictionary:
    """Make the column an identity column with a new sequence. Existing rows keep their values."""
    column = column_of(table, action.name)
    if not column.type.is_integer:
        message = "identity column type must be smallint, integer, or bigint"
        raise ProgrammingError(message, sqlstate=sqlstate.INVALID_PARAMETER_VALUE)
    if not column.not_null:
        raise _wrong_state(table, column.name, "must be declared NOT NULL before identity can be added")
    if column.identity is not None:
        raise _wrong_state(table, column.name, "is already an identity column")
    if column.default is not None or column.generated is not None:
        raise _wrong_state(table, column.name, "already has a default value")
    options = replace(action.options, type=column.type)
    _, sequence = with_own_sequence(table, column.name, options, dictionary.relation_names())
    # An identity column finds its sequence by ownership, so the sequence of a former serial column loses its owner.
    others = {
        other.name: replace(other, owned_by=None)
        for other in dictionary.sequences_of(table.name)
        if other.owned_by == sequence.owned_by
    }
    return dictionary.changed(
        tables=_with_identity(dictionary, table, column.name, action.identity),
        sequences=dictionary.sequences.updated(
            {**others, sequence.name: replace(sequence, id=dictionary.next_table_id)}
        ),
        next_table_id=dictionary.next_table_id + 1,
    )


def set_identity(dictionary: Dictionary, table: Table, action: SetIdentity) -> Dictionary:
    """Change the kind of an identity column or the options of its sequence."""
    sequence = altered_sequence(identity_sequence(dictionary, table, action.name), action.options)
    return dictionary.changed(
        tables=_with_identity(dictionary, table, action.name, action.identity or table.column(action.name).identity),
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
        tables=_with_identity(dictionary, table, action.name, None),
        sequences=dictionary.sequences.without((dropped,)),
    )


def identity_sequence(dictionary: Dictionary, table: Table, column: str) -> Sequence:
    """The sequence of an identity column. Any other column raises ProgrammingError 55000."""
    if column_of(table, column).identity is None:
        raise _wrong_state(table, column, "is not an identity column")
    return next(one for one in dictionary.sequences_of(table.name) if one.owned_by == (table.name, column))


def _with_identity(
    dictionary: Dictionary, table: Table, name: str, identity: Identity | None
) -> PersistentMap[str, Table]:
    columns = tuple(replace(c, identity=identity) if c.name == name else c for c in table.columns)
    return dictionary.tables.set(table.name, replace(table, columns=columns))


def _wrong_state(table: Table, column: str, problem: str) -> ProgrammingError:
    message = f'column "{column}" of relation "{table.name}" {problem}'
    return ProgrammingError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE)
