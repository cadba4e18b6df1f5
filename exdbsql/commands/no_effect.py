"""Statements of PostgreSQL that are checked and then have no effect.

There are no roles, so OWNER TO, GRANT, REVOKE, ALTER DEFAULT PRIVILEGES, SET ROLE and SET SESSION AUTHORIZATION give a
notice. VACUUM, ANALYZE and REINDEX are silent, because they cannot change a result.
"""

from dataclasses import dataclass
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.identifiers import did_you_mean
from exdbsql.schema.ddl.names import TEMPORARY_SCHEMA, read_column_names, read_if_exists, read_relation_name
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.token_reader import TokenReader

_RELATION_KINDS: Final = ("table", "view", "sequence", "index")
_OTHER_GRANT_TARGETS: Final = (
    *("all", "database", "domain", "foreign", "function", "language", "large", "parameter", "procedure", "routine"),
    *("schema", "tablespace", "type"),
)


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
        needs_roles: the clause that the notice names; "" for no notice.
        relations, types: the objects that must exist.
    """

    tag: str
    needs_roles: str = ""
    relations: tuple[Relation, ...] = ()
    types: tuple[str, ...] = ()

    def check(self, dictionary: Dictionary) -> None:
        """Raise ProgrammingError (42P01, 42703, 42704) if the statement names an object that does not exist."""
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
        for name in self.types:
            if name not in dictionary.types:
                raise ProgrammingError(f'type "{name}" does not exist', sqlstate=states.UNDEFINED_OBJECT)


def read_alter(reader: TokenReader) -> NoEffect | None:
    """What follows ALTER, if it is OWNER TO or DEFAULT PRIVILEGES; otherwise None."""
    if reader.accept("default", "privileges"):
        _skip_to(reader, "grant", "revoke")
        preposition = "to" if reader.take().is_word("grant") else "from"
        _skip_to(reader, preposition)
        _grantees(reader, preposition)
        return NoEffect("ALTER DEFAULT PRIVILEGES", "ALTER DEFAULT PRIVILEGES")
    kind = reader.accept_one_of(*_RELATION_KINDS, "type", "schema", "database")
    if kind is None or "owner" not in reader.text.lower():
        return None
    if_exists = read_if_exists(reader)
    reader.accept("only")
    name = read_relation_name(reader)
    if not reader.accept("owner", "to"):
        return None
    _role(reader)
    if reader.next_is_symbol(","):
        raise reader.not_supported("OWNER TO together with other actions", hint="Use a separate statement.")
    relations = (Relation(name),) if kind.value in _RELATION_KINDS and not if_exists else ()
    return NoEffect(f"ALTER {kind.value.upper()}", "OWNER TO", relations, (name,) if kind.value == "type" else ())


def read_grant(reader: TokenReader) -> NoEffect:
    """What follows GRANT."""
    return _privileges(reader, "GRANT", "to")


def read_revoke(reader: TokenReader) -> NoEffect:
    """What follows REVOKE."""
    return _privileges(reader, "REVOKE", "from")


def _privileges(reader: TokenReader, tag: str, preposition: str) -> NoEffect:
    if reader.next_is("on") or reader.next_is(preposition):
        raise reader.syntax_error(expected="a privilege or a role")
    _skip_to(reader, "on", preposition)
    relations: tuple[Relation, ...] = ()
    if reader.accept("on"):
        if reader.accept_one_of(*_OTHER_GRANT_TARGETS):
            _skip_to(reader, preposition)
        else:
            reader.accept_one_of("table", "sequence")
            relations = _relations(reader)
    _grantees(reader, preposition)
    return NoEffect(tag, tag, relations)


def _grantees(reader: TokenReader, preposition: str) -> None:
    reader.expect(preposition)
    _role(reader)
    while reader.accept_symbol(","):
        _role(reader)
    if reader.accept("with") and not (
        reader.accept_one_of("grant", "admin", "inherit", "set") and reader.accept_one_of("option", "true", "false")
    ):
        raise reader.syntax_error(expected="GRANT OPTION")
    if reader.accept("granted", "by"):
        _role(reader)
    reader.accept_one_of("cascade", "restrict")


def _role(reader: TokenReader) -> None:
    reader.accept("group")
    if not reader.accept_one_of("current_user", "current_role", "session_user"):
        reader.name("the name of a role")


def _skip_to(reader: TokenReader, *words: str) -> None:
    while not any(reader.next_is(word) for word in words):
        if reader.peek() is None or reader.next_is_symbol(";"):
            raise reader.syntax_error(expected=" or ".join(words).upper())
        reader.take()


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
        return NoEffect("REINDEX", relations=(Relation(read_relation_name(reader)),))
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
        name = read_relation_name(reader)
        columns = read_column_names(reader) if reader.next_is_symbol("(") else []
        found.append(Relation(name, tuple(column for column, _ in columns)))
    return tuple(found)
