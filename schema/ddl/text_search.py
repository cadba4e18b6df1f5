"""Parses CREATE and ALTER MAPPING for text search. :mod:`.schema_objects` reads the other statements."""

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.names import read_if_exists
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object, invalid_option
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.objects.schema_objects import PARTS
from exdbsql.schema.model.objects.text_search import (
    CONFIGURATION,
    DICTIONARY,
    SEARCH_PARTS,
    SearchConfiguration,
    SearchDictionary,
    from_folder,
)
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.types.utility_reader import UtilityReader


def read_search_creation(reader: UtilityReader, kind: str) -> ddl.CreateObject:
    """Consume what follows CREATE TEXT SEARCH CONFIGURATION or DICTIONARY."""
    name, options, source = reader.entry_name(SEARCH_PARTS[kind], new=True), list[tuple[str, str]](), None
    for _ in reader.items():
        option = reader.take().value.lower()
        reader.expect("=")
        if (kind, option) == (CONFIGURATION, "copy"):
            source = _read_object(reader, CONFIGURATION)
        else:
            value = reader.take()
            while option in ("parser", "template") and reader.accept("."):
                value = reader.take()
            if value.kind is TokenKind.SYMBOL:
                raise reader.invalid(f'parameter "{option}" needs a value', value)
            options.append((option, value.value))
    if kind == DICTIONARY:
        if (template := dict(options).get("template")) is None:
            raise invalid_object("text search template is required")
        made = SearchDictionary(name, template, tuple(one for one in options if one[0] != "template"))
        from_folder("lexizer")(made)  # It checks the options.
        return ddl.CreateObject(kind, made)
    for option, text in options:
        if option != "parser" or source:
            message = f'parameter "{option}" is not allowed here'
            raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
        if text != "default":
            raise ProgrammingError(f'text search parser "{text}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
    return ddl.CreateObject(kind, SearchConfiguration(name), source=source)


def _is_built_in(reader: UtilityReader, kind: str) -> bool:
    words = [token and token.value for token in map(reader.token, range(4))]
    name, after = words[2:] if words[:2] == ["pg_catalog", "."] else words[:2]
    return after != "." and name in from_folder("BUILT_IN")[kind]


def read_changed_name(reader: UtilityReader, kind: str) -> str:
    """Consume the name of the object of an ALTER, COMMENT or DROP, of any kind, and return its stored name."""
    if kind in SEARCH_PARTS and _is_built_in(reader, kind):
        raise reader.unsupported(f"changing a built-in {kind}", hint="Create a copy, and change that.")
    return reader.entry_name(PARTS[kind])


def _read_object(reader: UtilityReader, kind: str) -> tuple[str, bool]:
    """The stored name of an object or the name of a built-in one, and whether it is the latter."""
    if _is_built_in(reader, kind):
        return reader.dotted_name("a name")[-1], True
    return reader.entry_name(SEARCH_PARTS[kind]), False


def read_mapping_change(reader: UtilityReader, kind: str, name: str) -> ddl.AlterMapping | None:
    """Consume the rest of an ALTER of an object, if it changes a mapping."""
    if kind == DICTIONARY and reader.next_is("("):
        hint = "Create another dictionary, and use ALTER MAPPING REPLACE."
        raise NotSupportedError("changing the options of a text search dictionary is not supported", hint=hint)
    if kind != CONFIGURATION or not (verb := reader.accept_one_of("add", "alter", "drop")):
        return None
    reader.expect("mapping")
    if_exists, tokens, replaced = verb == "drop" and read_if_exists(reader), list[str](), None
    if not (verb == "alter" and reader.next_is("replace")):
        reader.expect("for")
        tokens = reader.list_of(lambda _: reader.name("a token type"))
    for token in (one for one in tokens if one not in from_folder("TOKENS")):
        raise invalid_option(f'token type "{token}" does not exist')
    if verb == "alter" and reader.accept("replace"):
        replaced = _read_object(reader, DICTIONARY)
    if verb != "drop":
        reader.expect("with")
    dictionaries = [] if verb == "drop" else [_read_object(reader, DICTIONARY)]
    while dictionaries and not replaced and reader.accept(","):
        dictionaries.append(_read_object(reader, DICTIONARY))
    return ddl.AlterMapping(kind, name, {}, False, verb, tuple(tokens), tuple(dictionaries), replaced, if_exists)
