"""VACUUM, ANALYZE and REINDEX, which change no data. REINDEX checks the rows of functional indexes."""

from itertools import pairwise
from typing import Final

from exdbsql.commands.statement import Control
from exdbsql.schema import sqlstate as states
from exdbsql.schema.changes.ownership import relation_key
from exdbsql.schema.ddl.names import read_column_names
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_schema
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.names.search_path import Names, missing_schema
from exdbsql.schema.model.objects.access import ObjectKey, denied, schema_key
from exdbsql.schema.model.objects.object_errors import undefined_column
from exdbsql.schema.model.objects.row_types import system_table
from exdbsql.schema.model.objects.table import IndexDef
from exdbsql.schema.model.partitioning.partition_members import index_subtree_of
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.utility_reader import UtilityReader

_RELATION_KINDS: Final = ("table", "index")


@lazy_dataclass(frozen=True)
class Relation:
    """A relation as a statement names it, with the columns that it names."""

    parts: tuple[str, ...]
    columns: tuple[str, ...] = ()


@lazy_dataclass(frozen=True)
class NoEffect(Control):
    """A statement that changes nothing.

    Attributes:
        tag: the command tag.
        relations: the relations that it names.
        kind: the word after REINDEX.
        schema: the name after REINDEX SCHEMA.
        analyzes, skips_locked: whether it has ANALYZE, and SKIP_LOCKED.
    """

    tag: str
    relations: tuple[Relation, ...] = ()
    kind: str = ""
    schema: str = ""
    analyzes: bool = False
    skips_locked: bool = False

    def check(self, names: Names) -> list[str]:
        """Return a warning for each relation that VACUUM or ANALYZE skips, because the current role does not own it.

        Raises:
            ProgrammingError: an object does not exist (42P01, 42703, 3F000), or the role lacks a right (42501).
        """
        access, user, database = names.dictionary.access, names.path.user, names.path.database
        owns_database = access.owns(user, ObjectKey("database", database))
        if self.kind == "schema":
            if not names.has_schema(self.schema):
                raise missing_schema(self.schema)
            access.require_owner(user, ObjectKey("schema", stored_schema(database, self.schema)))
        elif self.kind in ("database", "system") and not owns_database:
            raise denied(f"must be owner of database {database or names.path.default_database}")
        warnings = []
        for relation in self.relations:
            name = _stored_name(relation, names)
            key = relation_key(names.dictionary, name)
            if key is not None:
                access.require(user, schema_key(name), "USAGE")
            if key is None or access.owns(user, key) or (owns_database and not self.kind):
                _check_columns(relation, name, names)
            elif self.kind:
                raise denied(f"must be owner of {self.kind} {bare_name(name)}")
            else:
                reason = f"only table or database owner can {self.tag.lower()} it"
                warnings.append(f'WARNING: skipping "{bare_name(name)}" --- {reason}')
        return warnings

    def owned_tables(self, names: Names) -> list[str]:
        """The tables that VACUUM or ANALYZE covers, without those that `check` warns about."""
        access, user = names.dictionary.access, names.path.user
        owns_database = access.owns(user, ObjectKey("database", names.path.database))
        named = [] if self.kind else [_stored_name(relation, names) for relation in self.relations]
        if not (self.kind or named):
            named = list(filter(names.in_database, names.dictionary.tables))
        return [name for name in named if owns_database or access.owns(user, ObjectKey("table", name))]

    def indexes(self, names: Names) -> list[IndexDef]:
        """The indexes from CREATE INDEX and EXCLUDE that a REINDEX covers."""
        dictionary, database = names.dictionary, names.path.database
        if self.kind in _RELATION_KINDS:
            name = _stored_name(self.relations[0], names)
            named = [dictionary.indexes[name]] if name in dictionary.indexes else []
            if (table := dictionary.tables.get(name)) is not None:
                return [index for one in subtree_of(dictionary, table) for index in dictionary.indexes_of(one.name)]
            copies = (
                copy for one in named for _, copy in index_subtree_of(dictionary, dictionary.table(one.table), name)
            )
            return list(filter(None, map(dictionary.indexes.get, copies)))
        if self.kind == "schema":
            return [one for one in dictionary.indexes.values() if split_name(one.name)[:2] == (database, self.schema)]
        every = dictionary.indexes.values() if self.kind == "database" else ()
        return [one for one in every if split_name(one.name)[0] == database]


def _stored_name(relation: Relation, names: Names) -> str:
    name = names.relation(relation.parts)
    if not (names.is_relation(name) or system_table(name)):
        raise ProgrammingError(
            f'relation "{".".join(relation.parts)}" does not exist',
            sqlstate=states.UNDEFINED_TABLE,
            hint=did_you_mean(name, names.dictionary.relation_names()),
        )
    return name


def _check_columns(relation: Relation, name: str, names: Names) -> None:
    for column in relation.columns:
        if not (system_table(name) or names.dictionary.table(name)).has_column(column):
            raise undefined_column(column, name)


def read_vacuum(reader: UtilityReader) -> NoEffect:
    """What follows VACUUM."""
    return _maintenance(reader, "VACUUM", "full", "freeze", "verbose", "analyze", "analyse")


def read_analyze(reader: UtilityReader) -> NoEffect:
    """What follows ANALYZE."""
    return _maintenance(reader, "ANALYZE", "verbose")


def read_reindex(reader: UtilityReader) -> NoEffect:
    """What follows REINDEX."""
    if reader.next_is("("):
        reader.inside_parentheses()
    kind = reader.expect_one_of(
        "index", "table", "schema", "database", "system", expected="INDEX, TABLE, SCHEMA or DATABASE"
    )
    reader.accept("concurrently")
    if kind in _RELATION_KINDS:
        return NoEffect("REINDEX", (Relation(tuple(reader.dotted_name())),), kind)
    if kind == "schema":
        return NoEffect("REINDEX", kind="schema", schema=reader.name())
    if reader.key != END:
        reader.name()
    return NoEffect("REINDEX", kind=kind)


def _maintenance(reader: UtilityReader, tag: str, *options: str) -> NoEffect:
    if reader.next_is("("):
        words = [token.value.lower() for token in scan(reader.slice(*reader.inside_parentheses()))]
        given = {word for word, value in pairwise([*words, ","]) if value not in ("false", "off", "0")}
    else:
        given = set(filter(reader.accept, options))
    relations = () if reader.key == END else tuple(reader.list_of(_relation))
    analyzes = tag == "ANALYZE" or not given.isdisjoint(("analyze", "analyse"))
    return NoEffect(tag, relations, analyzes=analyzes, skips_locked="skip_locked" in given)


def _relation(reader: UtilityReader) -> Relation:
    return Relation(reader.dotted_name(), read_column_names(reader) if reader.next_is("(") else ())
