"""CREATE TABLE with LIKE: runs the plain DDL of :mod:`exdbsql.schema.ddl.like` as one statement."""

from dataclasses import replace
from functools import partial

from exdbsql.commands.configuration.table_defaults import with_table_defaults
from exdbsql.commands.context import CommandSession
from exdbsql.commands.definitions.create_table_as import column_for
from exdbsql.commands.definitions.new_definitions import check_new_definition
from exdbsql.engine.ddl.transactional import with_history
from exdbsql.engine.query.bound.creation import with_bound_definitions
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.ddl.like import plain_statements
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK, EXCLUSIVE
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.entries.stored_texts import texts_of
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.model.statements.ddl_statements import CreateTable, CreateTableLike
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.sql_types import SqlType


def create_table_like(session: CommandSession, statement: CreateTableLike) -> None:
    """Create the table. It raises what CREATE TABLE raises, and 42501 unless the role may read each source."""
    table = statement.table
    session.require_create(temporary=table.is_temporary)
    if not table.is_temporary:
        session.check_roles()
        session.database.require_quorum()
    sources = {clause.source: _source(session, clause.source) for clause in statement.clauses}
    locks = {source.id: ACCESS_SHARE_LOCK for source in sources.values() if source.id > 0}
    if session.coordination.waits:
        session.lock_tables(locks, {} if table.is_temporary else {f"relation {table.name}": EXCLUSIVE})
    session.perform(partial(_create, session, statement, sources), replicated=not table.is_temporary)


def _source(session: CommandSession, name: str) -> Table:
    """The definition of a table, or a table with the columns of a view or system relation."""
    dictionary = session.dictionary
    if name in dictionary.views:
        columns = session.plan(f"SELECT * FROM {session.names.qualified(name)}").statement.columns or ()
        made = (column_for(session, one) for one in columns)
        return Table(0, name, TableKind.REPLICATED, tuple(made))
    if (system := stored_system_relation(name)) is not None:
        if system.is_restricted:
            session.require_superuser(f"copy the definition of {system.name}", "pg_read_all_data")
        copied = (Column(one.name, _stored_type(one.type), not_null=one.not_null) for one in system.attributes)
        return Table(0, name, TableKind.REPLICATED, tuple(copied))
    if name not in dictionary.tables and name in dictionary.relation_names():
        raise ProgrammingError(f'relation "{name}" is invalid in LIKE clause', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    table = dictionary.table(name)
    session.require_privilege(table, "SELECT")
    return table


def _stored_type(kind: SqlType) -> SqlType:
    """A type such as ``pg_node_tree`` exists only in catalogs. A table gets the type of its values."""
    return kind.base if isinstance(kind, CatalogType) else kind


def _create(
    session: CommandSession, statement: CreateTableLike, sources: dict[str, Table], transaction: Transaction
) -> None:
    if statement.if_not_exists and statement.table.name in transaction.dictionary.relation_names():
        return
    # The session of an old snapshot may know a table without its newer NOT NULL constraints.
    sources = {name: (one.id and transaction.dictionary.table_by_id(one.id)) or one for name, one in sources.items()}
    copied = {
        (bare_name(one.member), one.text)
        for clause in statement.clauses
        for one in texts_of("tables", sources[clause.source])
        if one.place != "check" or "constraints" in clause.included
    }
    mark = transaction.savepoint()
    try:
        for text in plain_statements(statement, sources, transaction.dictionary, lambda: transaction.dictionary):
            (made,) = parse_ddl(text, transaction.dictionary.all_types)
            if isinstance(made, CreateTable):
                made = with_table_defaults(made, session.settings)
                made = with_bound_definitions(made, Author(session.names), copied)
            made = with_history(replace(made, role=session.settings.current_user))
            check_new_definition(session, transaction.dictionary, made)
            transaction.execute_ddl(made)
    except BaseException:
        transaction.rollback_to(mark)
        raise
