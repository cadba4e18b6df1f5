"""Parses the statements on collations, statistics objects and text search objects."""

from functools import partial
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.comments import read_comment_text
from exdbsql.schema.ddl.indexes import read_key_expression
from exdbsql.schema.ddl.names import read_dropped, read_if_exists, read_if_not_exists, read_relation_name
from exdbsql.schema.ddl.storage import read_collation_name
from exdbsql.schema.ddl.text_search import read_changed_name, read_mapping_change, read_search_creation
from exdbsql.schema.errors import ProgrammingError, invalid_object, invalid_option
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import in_schema, sibling_name
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.objects.schema_objects import PARTS, STATISTICS_KINDS, Collation, ExtendedStatistics
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.collations import is_libc_locale
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader

_OPTIONS: Final = ("provider", "locale", "lc_collate", "lc_ctype", "deterministic", "version", "rules")
_MAX_TARGET: Final = 10_000


def read_object_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    for kind, part in PARTS.items():
        words = kind.split()
        if reader.accept("create", *words):
            if kind in SEARCH_PARTS:
                return read_search_creation(reader, kind)
            if_not_exists, name = read_if_not_exists(reader), reader.entry_name(part, new=True)
            made = _read_collation(reader, name) if kind == "collation" else _read_statistics(reader, name)
            return ddl.CreateObject(kind, made, if_not_exists)
        if reader.accept("alter", *words):
            if_exists, name = read_if_exists(reader), read_changed_name(reader, kind)
            return read_mapping_change(reader, kind, name) or ddl.AlterObject(
                kind, name, _read_change(reader, kind, name), if_exists
            )
        if reader.accept("comment", "on", *words):
            return ddl.AlterObject(kind, read_changed_name(reader, kind), {"comment": read_comment_text(reader)})
        if reader.accept("drop", *words):
            return ddl.DropObject(kind, *read_dropped(reader, partial(read_changed_name, kind=kind)))
    return None


def _read_change(reader: UtilityReader, kind: str, name: str) -> dict[str, object]:
    if reader.accept("rename", "to"):
        return {"name": sibling_name(name, reader.name("a new name"))}
    if reader.accept("set", "schema"):
        moved = in_schema(reader.schema_name(), name)
        return {} if moved == name else {"name": moved}
    if kind in SEARCH_PARTS:
        raise reader.error()
    if kind == "collation":  # No version is recorded, because indexes follow the library by themselves.
        reader.expect("refresh", "version")
        return {}
    reader.expect("set", "statistics")
    if (target := reader.integer("a statistics target")) < -1:
        raise invalid_option(f"statistics target {target} is too low")
    return {"target": min(target, _MAX_TARGET)}


def _read_collation(reader: UtilityReader, name: str) -> Collation:
    if reader.accept("from"):
        return Collation(name, "", read_collation_name(reader))
    options = _read_options(reader)
    provider, is_deterministic = (
        options.get("provider", "libc").lower(),
        BOOLEAN.parse(options.get("deterministic", "t")),
    )
    if "rules" in options or provider == "builtin":
        raise reader.unsupported("a collation with RULES" if "rules" in options else "the provider builtin")
    if provider not in ("icu", "libc"):
        raise invalid_object(f"unrecognized collation provider: {provider}")
    if "locale" in options and options.keys() & {"lc_collate", "lc_ctype"}:
        raise ProgrammingError(REPEATED_OPTION, sqlstate=sqlstate.SYNTAX_ERROR)
    locales = []
    for option in ("locale",) if provider == "icu" else ("lc_collate", "lc_ctype"):
        if (locale := options.get(option, options.get("locale"))) is None:
            raise invalid_object(f'parameter "{option}" must be specified')
        if not (locale.isascii() and len(locale) < 150) or (provider == "libc" and not is_libc_locale(locale)):
            raise invalid_option(f'could not create locale "{locale}"')
        locales.append(locale)
    if provider == "libc" and not is_deterministic:
        raise reader.unsupported("a nondeterministic collation with the provider libc")
    return Collation(name, provider, locales[0], "".join(locales[1:]), is_deterministic)


def _read_options(reader: UtilityReader) -> dict[str, str]:
    options: dict[str, str] = {}
    for _ in reader.items():
        name = reader.name("an attribute")
        if name not in _OPTIONS or name in options:
            problem = "is given twice" if name in options else "not recognized"
            raise ProgrammingError(f'collation attribute "{name}" {problem}', sqlstate=sqlstate.SYNTAX_ERROR)
        if name == "deterministic" and not reader.next_is("="):
            options[name] = "true"
            continue
        reader.expect("=")
        if (token := reader.token()) is None or token.kind is TokenKind.SYMBOL:
            raise reader.error(expected="a value")
        options[name] = reader.take().value
    return options


def _read_statistics(reader: UtilityReader, name: str) -> ExtendedStatistics:
    kinds, keys = set[str](), list[str]()
    for _ in reader.items() if reader.key == "(" else ():
        kinds.add(kind := reader.name("a statistics kind"))
        if kind not in STATISTICS_KINDS:
            raise ProgrammingError(f'unrecognized statistics kind "{kind}"', sqlstate=sqlstate.SYNTAX_ERROR)
    reader.expect("on")
    while not keys or reader.accept(","):
        keys.append(
            read_key_expression(reader, "", "statistics expressions")
            or canonical_text(quote_name(reader.name("a column")))
        )
    reader.expect("from")
    table = read_relation_name(reader)
    if reader.key != END:
        raise reader.unsupported("anything but one table after FROM in CREATE STATISTICS")
    return ExtendedStatistics(name, table, tuple(keys), tuple(kind for kind in STATISTICS_KINDS if kind in kinds))
