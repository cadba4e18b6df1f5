"""Applies ALTER TABLE ... REPLICA IDENTITY.

Release 0.3.0 accepted any index of the table. An unfit one is therefore an error only in a database with a publication.
Elsewhere it leaves the table without an identity, as a dropped index does.
"""

from collections.abc import Iterator

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.entries import with_entry
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError, invalid_table
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.object_errors import wrong_kind
from exdbsql.schema.model.objects.publications import DEFAULT_IDENTITY, ReplicaIdentity
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.published import replica_identity
from exdbsql.schema.model.statements.ddl_actions import SetReplicaIdentity


def set_replica_identity(dictionary: Dictionary, table: Table, action: SetReplicaIdentity) -> Dictionary:
    """The dictionary after the action, or the same one if nothing changes."""
    if action.index is not None and (flaw := next(_flaws(dictionary, table, action.index), None)):
        return _without_index(dictionary, table, flaw)
    new = ReplicaIdentity(action.kind, action.index)
    return with_entry(dictionary, "replica_identities", table.name, None if new == DEFAULT_IDENTITY else new)


def before_dropping_not_null(dictionary: Dictionary, table: Table, column: str) -> Dictionary:
    """The dictionary in which a column may become nullable."""
    kind, identifying = replica_identity(dictionary, table)
    if kind != "i" or column not in identifying:
        return dictionary
    message = f'column "{column}" is in index used as replica identity'
    return _without_index(dictionary, table, invalid_table(message))


def _without_index(dictionary: Dictionary, table: Table, flaw: Error) -> Dictionary:
    if any(split_name(one)[0] == split_name(table.name)[0] for one in dictionary.publications):
        raise flaw
    return set_replica_identity(dictionary, table, SetReplicaIdentity("i", None))


def _flaws(dictionary: Dictionary, table: Table, name: str) -> Iterator[Error]:
    """Yield why an index is unfit. Raise an error if the table does not have it."""
    if name not in dictionary.relation_names():
        message = f'index "{name}" for table "{table.name}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    keys = (*table.unique_keys, *(one.as_key() for one in dictionary.indexes_of(table.name)))
    if (key := next((one for one in keys if one.name == name), None)) is None:
        raise wrong_kind(name, f'an index for table "{table.name}"')
    if (index := dictionary.indexes.get(name)) and not index.unique:
        message = f'cannot use non-unique index "{name}" as replica identity'
        yield ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    flaws = {"non-immediate": key.deferrable, "expression": "" in key.columns, "partial": index and index.where}
    for flaw in filter(flaws.get, flaws):
        yield NotSupportedError(f'cannot use {flaw} index "{name}" as replica identity')
    for column in (one for one in key.columns if not table.column(one).not_null):
        message = f'index "{name}" cannot be used as replica identity because column "{column}" is nullable'
        yield ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
