"""Reads the source's tables and definitions. Nothing here changes the source."""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.shell.importing.following.source import Source
from exdbsql.shell.importing.steps import Definition, Name
from exdbsql.shell.importing.translation.names import qualified

OWN_RELATIONS: Final = """pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    AND nspname !~ '^pg_' AND nspname <> 'information_schema'
    AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = ('pg_class'::regclass, c.oid, 'e'))"""
"""The relations that pg_dump creates, as a FROM item."""

_TABLES: Final = f"""
    SELECT c.oid, nspname, relname, relreplident::text, relpersistence = 'p', pg_has_role(relowner, 'USAGE'),
        ARRAY(SELECT attname::text FROM pg_index, pg_attribute
            WHERE indrelid = c.oid AND attrelid = c.oid AND attnum = ANY (indkey[:indnkeyatts - 1])
            AND indimmediate AND indisvalid AND CASE relreplident WHEN 'i' THEN indisreplident ELSE indisprimary END
            ORDER BY attnum),
        ARRAY(SELECT (attname::text, format_type(atttypid, atttypmod), attgenerated::text) FROM pg_attribute
            WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum)
    FROM {OWN_RELATIONS} WHERE relkind = 'r' ORDER BY nspname, relname"""
_SERVER_PROBLEMS: Final = {
    "current_setting('wal_level') <> 'logical'": "wal_level is not logical; set it, and restart the source",
    "pg_is_in_recovery()": "the source is a standby; give its primary",
    "(SELECT count(*) FROM pg_replication_slots) >= current_setting('max_replication_slots')::int": (
        "no replication slot is free; raise max_replication_slots"
    ),
    "NOT has_database_privilege(current_database(), 'CREATE')": "the role needs CREATE on the database",
    "EXISTS (SELECT FROM pg_largeobject_metadata WHERE lomacl IS NULL AND NOT pg_has_role(lomowner, 'USAGE'))": (
        "the role cannot read some large objects, which the cut-over copies; grant their owners to it"
    ),
}
_SHOWN: Final = 20


class Column(NamedTuple):
    """A column of the source."""

    name: str
    type: str
    generated: str  # pg_attribute.attgenerated


class SourceTable(NamedTuple):
    """A table that stores rows, and so no partitioned one."""

    name: Name
    identity: str  # pg_class.relreplident
    is_logged: bool
    is_owned: bool
    key: Sequence[str]  # the replica identity's index, or else a primary key that is not deferrable
    columns: Sequence[Column]

    def __str__(self) -> str:
        return qualified(self.name)


Tables = Mapping[int, SourceTable]
"""Tables by their OID in the source."""


def read_tables(source: Source) -> Tables:
    """Returns the tables whose rows move."""
    return {
        oid: SourceTable(Name(schema, name), identity, is_logged, is_owned, key, [*map(Column._make, columns)])
        for oid, schema, name, identity, is_logged, is_owned, key, columns in source.query(_TABLES)
    }


def identify(source: Source) -> str:
    """Returns a text that differs between databases, whatever their addresses are."""
    sql = "SELECT system_identifier || '/' || oid FROM pg_control_system(), pg_database"
    return str(source.value(f"{sql} WHERE datname = current_database()"))


def check_source(source: Source) -> Tables:
    """Returns the tables. Raises 55000 with every reason why they cannot be published and followed."""
    if source.value("SELECT current_setting('server_version_num')::int") < 130000:
        raise refusal("the source cannot be followed", ["it is older than PostgreSQL 13"])
    tables = read_tables(source)
    problems = [text for condition, text in _SERVER_PROBLEMS.items() if source.value(f"SELECT {condition}")]
    problems += [f"table {table} {problem}" for table in tables.values() if (problem := _problem(table))]
    if problems:
        raise refusal("the source cannot be followed; nothing was changed", problems)
    return tables


def _problem(table: SourceTable) -> str | None:
    generated = {column.name: column.generated for column in table.columns if column.generated}
    full = f"ALTER TABLE {table} REPLICA IDENTITY FULL"
    if not table.is_owned:
        return "belongs to another role, and only its owner can publish it; grant that role to this one"
    if not table.is_logged:
        return f"is unlogged, so its changes are not in the WAL; run ALTER TABLE {table} SET LOGGED"
    if table.identity == "f":
        has_virtual = "v" in generated.values()
        return "has a virtual column in its replica identity; use its primary key instead" if has_virtual else None
    if table.identity == "n" or not table.key:
        return f"has no replica identity, so publishing it would break UPDATE and DELETE; run {full}"
    return f"has a generated column in its replica identity; run {full}" if generated.keys() & table.key else None


def table_digests(tables: Tables) -> dict[str, str]:
    """Returns the name of each table by a digest of what its changes depend on."""
    return {
        digest(repr((oid, *table.name, table.identity, table.is_logged, table.key, [*map(tuple, table.columns)]))): (
            f"table {table}"
        )
        for oid, table in tables.items()
    }


def definition_digests(definitions: Sequence[Definition]) -> dict[str, str]:
    """Returns the subject of each statement of a dump by its digest."""
    return {digest(each.sql): each.subject for each in definitions if not each.sql.startswith(("SET ", "SELECT "))}


def digest(text: str) -> str:
    """Returns a short text that stands for a long one."""
    return hashlib.sha256(text.encode()).hexdigest()


def refuse_changes(before: Mapping[str, str], now: Mapping[str, str]) -> None:
    """Raises 55000 if two sets of digests differ."""
    old, new = ({one[key] for key in one.keys() - other.keys()} for one, other in ((before, now), (now, before)))
    if old or new:
        raise changed_definitions(
            [
                f"{each} {'is new' if each not in old else 'has changed' if each in new else 'is gone'}"
                for each in old | new
            ]
        )


def changed_definitions(
    changes: Sequence[str], advice: str = "Undo the change, or end the move with --abandon and begin again."
) -> OperationalError:
    """Returns the error that stops a move after DDL on the source."""
    hint = f"The slot still holds WAL. {advice}"
    return refusal("the definitions of the source have changed since the copy", sorted(changes), hint)


def refusal(message: str, reasons: Sequence[str], hint: str | None = None) -> OperationalError:
    """Returns an error that lists its reasons."""
    more = [f"and {len(reasons) - _SHOWN} more"] * (len(reasons) > _SHOWN)
    text = "\n  ".join([f"{message}:", *reasons[:_SHOWN], *more])
    return OperationalError(text, sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE, hint=hint)
