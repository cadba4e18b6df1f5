"""DDL as a log applies it, for tests that drive engines without a cluster."""

import exdbsql.engine.query.prepare  # noqa: F401  # registers the compiler of definitions
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.upgrade import text_ddl
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.types import codec


def execute_ddl(transaction, text):
    for statement in parse_ddl(text, transaction.dictionary.types):
        transaction.execute_ddl(statement)


def apply_prepared(database, position, prepared, *, is_origin=False):
    """Apply a prepared commit with DDL from its encoded form."""
    resolved = ResolvedDdl.from_bytes(prepared.definitions.resolved.to_bytes())
    return database.apply_ddl(
        position, 0, resolved, WriteSet.from_bytes(prepared.to_bytes()), prepared if is_origin else None
    )


def apply_ddl(database, position, text):
    """Resolve statements on a database and apply them there. Return the error of either step, or None."""
    transaction = database.begin()
    try:
        execute_ddl(transaction, text)
        prepared = database.prepare_commit(transaction)
    except Error as error:
        transaction.end()
        return error
    return apply_prepared(database, position, prepared, is_origin=True)


def marked(text):
    """A statement as a node of feature level 1 logged it."""
    return text + (" " if text.endswith("*/") else "") + "\n/* coercion rules 2 */"


def replay_text(database, text):
    """Apply a statement from a log of feature level 1. Return its error, or None."""
    return text_ddl.apply_statement(database, database.head[1] + 1, "ddl1", marked(text))


def text_entry(text):
    """The entry of a statement in autocommit on a node of feature level 1."""
    return codec.pack(["ddl1", marked(text)])
