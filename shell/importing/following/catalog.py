"""Reads the source's tables and definitions. Nothing here changes the source."""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.shell.importing.following.source import Source
from exdbsql.shell.importing.steps import Definition, Name
from exdbsql.shell.importing.translation.names import qualified, quote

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
# The target hashes an enum's label, and PostgreSQL its OID. The catalog has no type for the elements of an expression.
_TABLE_PROBLEMS: Final = f"""
    WITH RECURSIVE enums (id) AS (SELECT oid FROM pg_type WHERE typtype = 'e'
        UNION SELECT oid FROM pg_type JOIN enums ON id IN (typbasetype, typelem))
    SELECT nspname, relname, problem FROM (
        SELECT inhrelid, 'inherits from ' || inhparent::regclass || ', and the target has no inheritance'
        FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE relkind = 'r' AND NOT relispartition
        UNION SELECT partrelid, 'has hash partitions by ' || CASE WHEN opcintype = 'anyarray'::regtype AND number = 0
            THEN 'a computed array, whose rows the target may' ELSE 'an enum, whose rows the target would' END
            || ' put into other partitions; partition it by list or by another key'
        FROM pg_partitioned_table, unnest(partattrs::int2[], partclass::oid[]) k (number, class)
            JOIN pg_opclass o ON o.oid = class
        WHERE partstrat = 'h' AND (opcintype = 'anyenum'::regtype OR opcintype = 'anyarray'::regtype AND NOT EXISTS (
            SELECT FROM pg_attribute WHERE (attrelid, attnum) = (partrelid, number) AND atttypid NOT IN (TABLE enums)))
        UNION SELECT partrelid, 'has hash partitions by text in ' || getdatabaseencoding()
            || ', whose rows the target would put into other partitions; partition it by another key'
        FROM pg_partitioned_table WHERE partstrat = 'h' AND 0 <> ANY (partcollation::oid[])
            AND getdatabaseencoding() NOT IN ('UTF8', 'SQL_ASCII')
    ) p (id, problem), {OWN_RELATIONS} WHERE c.oid = id ORDER BY 1, 2"""
# 950 and 951 are the collations C and POSIX, and 100 is the database's.
_RANGES_BY_LANGUAGE: Final = """
    SELECT DISTINCT partrelid::regclass::text FROM pg_partitioned_table, unnest(partcollation::oid[]) id, pg_database d
    WHERE partstrat = 'r' AND datname = current_database() AND id NOT IN (0, 950, 951)
        AND (id <> 100 OR datcollate !~ '^(C|POSIX)([.]|$)' OR to_jsonb(d) ->> 'datlocprovider' = 'i') ORDER BY 1"""
# Earlier minor versions end a session after a few reads of the slot, with "out of relcache_callback_list slots".
_FIRST_MINOR: Final = {13: 11, 14: 8, 15: 3}
# Earlier minor versions send NULL as the old value of a column that was added with a default, in the rows before that.
_FIRST_MINOR_WITH_OLD_DEFAULTS: Final = {15: 6, 16: 2}
_SHOWN: Final = 20
_SHOWN_CHARACTERS: Final = 60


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

    @property
    def has_sent_key(self) -> bool:
        """Whether the table has a key, and the source's changes have all columns of it."""
        return bool(self.key) and not any(column.generated and column.name in self.key for column in self.columns)

    @property
    def identifying(self) -> Sequence[str]:
        """The columns by which a change finds its row."""
        return self.key if self.has_sent_key else [column.name for column in self.columns if not column.generated]

    def row_name(self, values: Mapping[str, object]) -> str:
        """Names a row for the user. `values` has the `identifying` columns."""
        columns = self.identifying
        texts = ["NULL" if values[column] is None else str(values[column]) for column in columns]
        shown = [text if len(text) <= _SHOWN_CHARACTERS else f"{text[:_SHOWN_CHARACTERS]}..." for text in texts]
        return f"table {self}, {'key' if self.has_sent_key else 'row'} ({', '.join(columns)})=({', '.join(shown)})"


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
    major, minor = divmod(source.value("SELECT current_setting('server_version_num')::int"), 10000)
    if major < 13:
        raise refusal("the source cannot be followed", ["it is older than PostgreSQL 13"])
    tables = read_tables(source)
    problems = [text for condition, text in _SERVER_PROBLEMS.items() if source.value(f"SELECT {condition}")]
    problems += [f"table {table} {problem}" for table in tables.values() if (problem := _problem(table))]
    problems += [f"table {qualified(Name(*name))} {problem}" for *name, problem in source.query(_TABLE_PROBLEMS)]
    added = source.query("SELECT attrelid, attname FROM pg_attribute WHERE atthasmissing AND NOT attisdropped")
    problems += version_problems(major, minor, [(tables[oid], column) for oid, column in added if oid in tables])
    if problems:
        raise refusal("the source cannot be followed; nothing was changed", problems)
    return tables


def ranges_by_language(source: Source) -> list[str]:
    """Returns the tables whose range partitions sort text by a language. The target's sort it by code point."""
    return [row[0] for row in source.query(_RANGES_BY_LANGUAGE)]


def version_problems(major: int, minor: int, added: Sequence[tuple[SourceTable, str]]) -> Iterator[str]:
    """Yields the known faults of a version that concern a move. Old rows lack the columns in `added`."""
    if minor < (fixed := _FIRST_MINOR.get(major, 0)):
        yield f"PostgreSQL {major}.{minor} fails when a slot is read repeatedly; upgrade to {major}.{fixed} or later"
    if minor < (fixed := _FIRST_MINOR_WITH_OLD_DEFAULTS.get(major, 0)):
        for table, column in added:
            if table.identity == "f" and column in table.identifying:
                yield (
                    f"table {table} got column {quote(column)} with a default, whose old values PostgreSQL "
                    f"{major}.{minor} sends as NULL; upgrade to {major}.{fixed} or later, or run VACUUM FULL {table}"
                )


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
