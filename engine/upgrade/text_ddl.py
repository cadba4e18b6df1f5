"""Replays the DDL that earlier releases logged as text, below feature level 2.

- ``["ddl", text]`` and ``["ddl1", text]``: a statement that is its own transaction.
- ``["ddl+txn", token, base, texts, sequences, write set]``: a transaction with DDL.
- ``["ddl", position, texts, sequences, changes, dots]``: the same in the write-ahead log of a standalone database.

Every node executes the statements again (:mod:`.text_changes`). Rows identify tables by id, and new ids are reproducible
only from the same starting dictionary. `base` is its fingerprint, or "" if the entry has no rows and no sequences.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from exdbsql.engine.database import Database
from exdbsql.engine.ddl import ddl_commits
from exdbsql.engine.ddl.definitions import SchemaChange, install_schema_change
from exdbsql.engine.ddl.in_doubt_commits import holder_of_rows, reserved_again
from exdbsql.engine.ddl.node_local_rows import UNKNOWN_TABLE
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.commits import DefinitionChange, PreparedCommit
from exdbsql.engine.txn.integrity.foreign_key_checks import Written
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS, ForeignKeyGraph, relinked
from exdbsql.engine.upgrade.level_0.rejected_ddl import new_definition
from exdbsql.engine.upgrade.replacements import LEVEL_0
from exdbsql.engine.upgrade.rules import LEVEL_0_RULES, LEVEL_1_RULES
from exdbsql.engine.upgrade.text_changes import prepare_statements
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.versioning.overrides import overriding

STATEMENT: Final = "ddl"
EXTENDED_STATEMENT: Final = "ddl1"
"""A statement that was proposed after feature level 1 had been activated."""
TRANSACTION: Final = "ddl+txn"

_LEVEL_1_MARK: Final = "\n/* coercion rules 2 */"
"""Ends each text that is applied under the rules of level 1. A text without it has those of level 0."""


def under_rules_of[T](texts: Sequence[str], work: Callable[..., T], *arguments: Any, **options: Any) -> T:
    """Call `work`, which applies the logged `texts`, under the rules that they were written under."""
    with overriding(LEVEL_1_RULES if all(text.endswith(_LEVEL_1_MARK) for text in texts) else LEVEL_0_RULES):
        return work(*arguments, **options)


def fingerprint(dictionary: Dictionary) -> str:
    """Return a value that is equal for dictionaries on which DDL has identical results, including ids."""
    ids = sorted([(table.id, table.name) for table in dictionary.tables.values()])
    ids += sorted([(sequence.id, sequence.name) for sequence in dictionary.sequences.values()])
    return hashlib.sha256(repr((dictionary.digest(), dictionary.next_table_id, ids)).encode()).hexdigest()


def apply_statement(database: Database, position: int, kind: str, text: str) -> Error | None:
    """Apply a statement that is its own transaction. Return None, or the error that aborts it on every node."""
    statements = _statements(database, [text])
    if kind == STATEMENT:
        statements = (_at_level_0(statement, database.dictionary) for statement in statements)

    def apply() -> Error | None:
        try:
            install_schema_change(database, prepare_statements(database, statements, {}, in_log=True))
        except DiskError:
            raise
        except Error as error:
            return error
        finally:
            database.advance(database.head[0], position)
        return None

    return database.apply_entry(position, partial(under_rules_of, [text], apply))


def _at_level_0(statement: DdlStatement, dictionary: Dictionary) -> DdlStatement:
    """Reject what a node of feature level 0 rejects, so that an entry has the same outcome in every version."""
    feature = new_definition(statement, dictionary)
    if feature is not None:
        LEVEL_0.refuse(feature)
    return statement


def _statements(database: Database, texts: Sequence[str]) -> Iterator[DdlStatement]:
    """Parse on first use, so that a syntax error aborts the entry like any other."""
    yield from parse_ddl("\n;\n".join(texts), database.dictionary.types)


def read_entry(
    database: Database, position: int, origin_node: int, parts: Sequence[Any]
) -> Callable[[PreparedCommit | None], Error | None]:
    """The function that applies a transaction with DDL. `parts` follow the token. Invalid ones raise ProtocolError."""
    match parts:
        case [str(base), list(texts), list(moved), bytes(data)] if all(isinstance(text, str) for text in texts):
            sequences, write_set = _positions(moved), WriteSet.from_bytes(data)
        case _:
            raise ProtocolError("invalid definitions")
    rows, written = (
        WriteSet(write_set.snapshot_position, write_set.tables),
        {t.table_id: t.rows for t in write_set.tables},
    )

    def has_changed(store: StoredTable) -> bool:
        return any(changed_at > rows.snapshot_position for changed_at, _ in store.touched.values())

    def apply(prepared: PreparedCommit | None) -> Error | None:
        try:
            if base and fingerprint(database.dictionary) != base:
                raise ddl_commits.definitions_conflict()
            ddl_commits.certify_read_set(database, write_set)
            statements = _statements(database, texts)
            change = under_rules_of(texts, prepare_statements, database, statements, written, in_log=True)
            ddl_commits.certify_rows(database, position, change, rows, has_changed)
        except DiskError:
            raise
        except Error as error:
            ddl_commits.abort_entry(database, position, prepared)
            return error
        under_rules_of(texts, _install, database, change, sequences)
        ddl_commits.publish_entry(database, position, origin_node, change, rows, prepared)
        return None

    return lambda prepared: database.apply_entry(position, partial(apply, prepared))


def _positions(moved: Iterable[Any]) -> dict[int, int]:
    try:
        return {int(one): int(upcoming) for one, upcoming in moved}
    except (TypeError, ValueError, OverflowError) as problem:
        raise ProtocolError(f"invalid definitions: {problem}") from problem


def _install(database: Database, change: SchemaChange, moved: Mapping[int, int]) -> None:
    change.sequences.update({one: (at, change.sequences.get(one) == (at, True)) for one, at in moved.items()})
    install_schema_change(database, change)


def replay_record(database: Database, texts: Sequence[str], moved: Iterable[Any], written: Written) -> None:
    """Install the definitions of a standalone database's record. The caller holds the commit lock."""
    change = under_rules_of(texts, prepare_statements, database, _statements(database, texts), written, in_log=False)
    under_rules_of(texts, _install, database, change, _positions(moved))


def prepare_again(database: Database, texts: Sequence[str], written: Written) -> PreparedCommit:
    """Like :func:`exdbsql.engine.ddl.in_doubt_commits.prepare_with_ddl_again`, for a commit that was proposed as text."""
    base = database.dictionary
    try:
        made = base.with_all(_statements(database, texts))
    except Error:
        return _despite_conflict(database, texts, written)
    if any(made.table_by_id(table_id) is None for table_id in written):
        return _despite_conflict(database, texts, written)
    stores = {table.id: _without_rows(database, made, table) for table in made.tables.values()}
    empty = ForeignKeyGraph(uses_casts=database.links.uses_casts)
    links = relinked(empty, made, [(None, table) for table in made.tables.values()], lambda table: stores[table.id])
    definitions = DefinitionChange(None, base, made, texts=tuple(texts))
    return reserved_again(definitions, [(stores[one], rows) for one, rows in written.items()], links)


def _despite_conflict(database: Database, texts: Sequence[str], written: Written) -> PreparedCommit:
    """Keep the rows by table id alone, because statements that fail now do not tell their definitions."""
    base, committed = database.dictionary, database.tables_by_id
    local = [
        (holder_of_rows(Table(one, UNKNOWN_TABLE, TableKind.LOCAL, ()), committed.get(one)), rows)
        for one, rows in written.items()
    ]
    return reserved_again(DefinitionChange(None, base, base, texts=tuple(texts)), local, NO_LINKS)


def _without_rows(database: Database, made: Dictionary, table: Table) -> StoredTable:
    """A table of the dictionary `made`: the database's own where it is the same."""
    store = database.tables_by_id.get(table.id)
    if store is None:
        store = new_table(table, 0)
    elif store.definition == table and database.dictionary.indexes_of(store.name) == made.indexes_of(table.name):
        return store
    return rebuilt(store, table, made, {}, 0)
