"""Parses the statements on schemas and databases, and SET SCHEMA."""

from typing import Final

from exdbsql.schema.ddl.names import read_dropped, read_if_exists, read_if_not_exists, read_table_name
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.lexer.tokens import Token
from exdbsql.schema.model.entries.optional_parts import DatabaseFlags
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.collations import DEFAULT_CTYPE
from exdbsql.schema.types.utility_reader import UtilityReader

_TEXT_OPTIONS: Final = {
    "encoding": ("utf8", "unicode", "6"),
    "locale_provider": ("libc", "builtin"),
    **dict.fromkeys(("locale", "lc_collate", "lc_ctype", "builtin_locale"), ("c", "posix", "c.utf8")),
    "icu_locale": (),
    "icu_rules": (),
}
"""The values that stand for UTF8 and the order of code points, in lower case and without hyphens."""
_IGNORED_OPTIONS: Final = ("strategy", "collation_version", "tablespace")
_MOVABLE: Final = ("table", "view", "sequence", "type", "domain")


def read_namespace_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if reader.accept("create", "schema"):
        if_not_exists, name = read_if_not_exists(reader), reader.schema_name()
        owner = reader.name("a role name") if reader.accept("authorization") else None
        if reader.key in ("create", "grant"):
            raise reader.unsupported("a statement inside CREATE SCHEMA", hint="Execute each statement separately.")
        return ddl.CreateSchema(name, owner, if_not_exists)
    if reader.accept("alter", "schema"):
        name = reader.schema_name()
        reader.expect("rename", "to")
        return ddl.AlterSchema(name, sibling_name(name, reader.name("a schema name")))
    if reader.accept("drop", "schema"):
        return ddl.DropSchema(*read_dropped(reader, lambda _: reader.schema_name()))
    if reader.accept("create", "database"):
        return _read_create_database(reader)
    if reader.accept("create", "distributed", "database"):
        return _read_create_database(reader, is_distributed=True)
    if reader.accept("alter", "database"):
        return _read_alter_database(reader)
    if reader.accept("drop", "database"):
        if_exists, name = read_if_exists(reader), reader.database_name()
        if force := reader.accept("with") or reader.next_is("("):
            reader.expect("(")
            reader.expect("force")
            reader.expect(")")
        return ddl.DropDatabase(name, if_exists, force)
    return _read_set_schema(reader)


def _read_options(reader: UtilityReader, *others: str) -> tuple[tuple[tuple[str, bool], ...], dict[str, Token]]:
    """The Boolean options of a database, and the values of `others`."""
    flags: dict[str, bool] = {}
    values: dict[str, Token] = {}
    reader.accept("with")
    while reader.key != END:
        if reader.accept("connection", "limit"):
            reader.accept("=")
            if not reader.accept("default") and reader.integer("a number") != -1:
                raise reader.unsupported("a connection limit for a database")
            continue
        option = reader.expect_one_of(*DatabaseFlags._fields, *others, expected="a database option")
        reader.accept("=")
        value = reader.take()
        if option in others:
            values[option] = value
        elif option in flags:
            raise reader.invalid("conflicting or redundant options", value)
        elif value.is_word("default"):
            flags[option] = DatabaseFlags._field_defaults[option]
        elif value.value.lower() in ("true", "on", "1", "false", "off", "0"):
            flags[option] = value.value.lower() in ("true", "on", "1")
        else:
            raise reader.invalid(f"{option} requires a Boolean value", value)
    return tuple(flags.items()), values


def _read_create_database(reader: UtilityReader, *, is_distributed: bool = False) -> ddl.CreateDatabase:
    name, owner, template = reader.database_name(new=True), None, None
    ignored: list[str] = []
    flags, values = _read_options(reader, "owner", "template", *_TEXT_OPTIONS, *_IGNORED_OPTIONS)
    for option, value in values.items():
        if value.is_word("default"):
            continue
        if option == "owner":
            owner = value.value
        elif option == "template":
            template = value.value
        elif option in _TEXT_OPTIONS and value.value.lower().replace("-", "") not in _TEXT_OPTIONS[option]:
            ignored.append(f'{option.upper()} "{value.value}"')
    locales = (values.get(option) for option in ("builtin_locale", "lc_ctype", "locale"))
    locale = next((one.value for one in locales if one and not one.is_word("default")), None)
    ctype = locale and ("C" if locale.lower() in ("c", "posix") else DEFAULT_CTYPE)
    return ddl.CreateDatabase(name, owner, tuple(ignored), template, flags, ctype, is_distributed)


def _read_alter_database(reader: UtilityReader) -> ddl.AlterDatabase:
    name = reader.database_name()
    if reader.accept("rename", "to"):
        return ddl.AlterDatabase(name, new_name=reader.database_name(new=True))
    if reader.accept("refresh", "collation", "version"):  # The collation of a database is C, which has no version.
        return ddl.AlterDatabase(name, flags=())
    if reader.next_is("set", "tablespace"):
        raise reader.unsupported("SET TABLESPACE for a database")
    if (verb := reader.accept_one_of("set", "reset")) is None:
        return ddl.AlterDatabase(name, flags=_read_options(reader)[0])
    setting, value, from_current = read_setting(reader, resets=verb == "reset")
    return ddl.AlterDatabase(name, setting, value, from_current=from_current)


def read_setting(reader: UtilityReader, *, resets: bool) -> ddl.SettingChange:
    """Consume what follows SET or RESET for a routine, a role or a database."""
    if resets and reader.accept("all"):
        return ddl.SettingChange(None)
    special = {("time", "zone"): "timezone", ("session", "authorization"): "session_authorization"}
    name = next((name for words, name in special.items() if reader.accept(*words)), "")
    needs_operator, name = not name, name or ".".join(reader.dotted_name("the name of a setting")).lower()
    if resets or reader.accept("from", "current"):
        return ddl.SettingChange(name, from_current=not resets)
    if needs_operator and not (reader.accept("=") or reader.accept("to") or name == "role"):
        raise reader.error(expected="TO")
    return ddl.SettingChange(name, _read_setting_value(reader, name))


def _read_setting_value(reader: UtilityReader, setting: str) -> str | None:
    """The value of a setting, or None for DEFAULT."""
    if reader.accept("default"):
        return None
    values = reader.list_of(lambda _: ("-" if reader.accept("-") else "") + reader.take().value)
    return ", ".join(map(quote_name, values) if setting == "search_path" else values)


def _read_set_schema(reader: UtilityReader) -> ddl.SetSchema | None:
    is_materialized = reader.next_is("alter", "materialized", "view")
    kind = "table" if is_materialized else reader.peek()
    if reader.key != "alter" or kind not in _MOVABLE:
        return None
    last = [token for at in range(14) if (token := reader.token(at)) is not None][-3:-1]
    if [token.value for token in last] != ["set", "schema"]:
        return None
    reader.expect("alter", *(("materialized", "view") if is_materialized else (kind,)))
    if_exists = read_if_exists(reader)
    name = read_table_name(reader)
    reader.expect("set", "schema")
    return ddl.SetSchema(kind, name, reader.schema_name(), if_exists)
