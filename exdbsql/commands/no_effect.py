"""VACUUM, ANALYZE and REINDEX, which are checked and have no effect."""

from dataclasses import dataclass
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.identifiers import did_you_mean
from exdbsql.schema.ddl.names import TEMPORARY_SCHEMA, read_column_names
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.token_reader import TokenReader

_RELATION_KINDS: Final = ("table", "index")


@dataclass(frozen=True, slots=True)
class Relation:
    """A relation that a statement names, with the columns that it names."""

    name: str
    columns: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class NoEffect:
    """A statement that changes nothing.

    Attributes:
        tag: the command tag.
        relations: the objects that must exist.
    """

    tag: str
    relations: tuple[Relation, ...] = ()

    def check(self, dictionary: Dictionary) -> None:
        """Raise ProgrammingError (42P01, 42703) if the statement names an object that does not exist."""
        known = dictionary.relation_names()
        for relation in self.relations:
            name = relation.name.removeprefix(f"{TEMPORARY_SCHEMA}.")
            if name not in known:
                raise ProgrammingError(
                    f'relation "{name}" does not exist', sqlstate=states.UNDEFINED_TABLE, hint=did_you_mean(name, known)
                )
            for column in relation.columns:
                if not dictionary.table(name).has_column(column):
                    raise ProgrammingError(
                        f'column "{column}" of relation "{name}" does not exist', sqlstate=states.UNDEFINED_COLUMN
                    )


def read_vacuum(reader: TokenReader) -> NoEffect:
    """What follows VACUUM."""
    return _maintenance(reader, "VACUUM", "full", "freeze", "verbose", "analyze", "analyse")


def read_analyze(reader: TokenReader) -> NoEffect:
    """What follows ANALYZE."""
    return _maintenance(reader, "ANALYZE", "verbose")


def read_reindex(reader: TokenReader) -> NoEffect:
    """What follows REINDEX."""
    if reader.next_is_symbol("("):
        reader.inside_parentheses()
    kind = reader.accept_one_of("index", "table", "schema", "database", "system")
    if kind is None:
        raise reader.syntax_error(expected="INDEX, TABLE, SCHEMA or DATABASE")
    reader.accept("concurrently")
    if kind.value in _RELATION_KINDS:
        return NoEffect("REINDEX", relations=(Relation(".".join(reader.dotted_name())),))
    if reader.peek() is not None:
        reader.name()
    return NoEffect("REINDEX")


def _maintenance(reader: TokenReader, tag: str, *options: str) -> NoEffect:
    if reader.next_is_symbol("("):
        reader.inside_parentheses()
    else:
        for option in options:
            reader.accept(option)
    return NoEffect(tag, relations=() if reader.peek() is None else _relations(reader))


def _relations(reader: TokenReader) -> tuple[Relation, ...]:
    found: list[Relation] = []
    while not found or reader.accept_symbol(","):
        name = ".".join(reader.dotted_name())
        columns = read_column_names(reader) if reader.next_is_symbol("(") else []
        found.append(Relation(name, tuple(column for column, _ in columns)))
    return tuple(found)
