"""Follows the settings of a script, which decide how its text and its names are read."""

import re
from collections.abc import Collection, Sequence
from typing import Final

from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.shell.importing.steps import Name

_ALIASES: Final = {"names": "client_encoding", "schema": "search_path", "time": "timezone"}
_DEFAULT_PATH: Final = (None, "public")


def read_setting(sql: str) -> tuple[str, list[str], bool]:
    """Returns the name, the values and whether it is LOCAL, for SET and RESET. The default has no values."""
    _, *tokens = scan(sql)
    has_scope = len(tokens) > 1 and tokens[0].is_word("local", "session") and not tokens[1].is_symbol(".")
    is_local = has_scope and tokens[0].is_word("local")
    if has_scope and not tokens[1].is_word("authorization"):
        del tokens[0]
    name = tokens.pop(0).value.lower() if tokens else ""
    while tokens[1:] and tokens[0].is_symbol("."):
        name, tokens = f"{name}.{tokens[1].value}", tokens[2:]
    values = [each.value for each in tokens if each.kind is not TokenKind.SYMBOL and not each.is_word("to", "default")]
    return _ALIASES.get(name, name), values, is_local


def dependent_types(sql: str) -> tuple[str, ...]:
    """Returns the types and functions whose values would be wrong if the target refused this SET.

    Only a setting that PostgreSQL may accept has any. After an invalid one, psql also keeps the former setting.
    """
    name, values, _ = read_setting(sql)
    value = " ".join(values).lower()
    if name == "timezone" and re.search(r"\d|\b(?:posix|right/|localtime)", value):
        return "zone", "timestamptz", "timetz", "tstzrange", "tstzmultirange", "now", "current_timestamp"
    return ("interval",) if (name, value) == ("intervalstyle", "sql_standard") else ()


class SearchPath:
    """The schemas of unqualified names. None is the target's default, which the script may also call public."""

    def __init__(self, schemas: Sequence[str] = ()) -> None:
        self._schemas = [each for each in schemas if each not in ("", "$user")] or _DEFAULT_PATH
        self.first = self._schemas[0]

    def may_find_other(self, name: Name, created: Collection[Name]) -> bool:
        """Whether the name can mean a relation of the target. One in an earlier schema hides the script's own."""
        return self.find(name._replace(schema=name.schema or self.first or "public"), created) not in created

    def find(self, name: Name, created: Collection[Name]) -> Name:
        """Returns the name under which the script has created a relation. Without one, the first schema applies."""
        for schema in [name.schema] if name.schema else self._schemas:
            for each in _DEFAULT_PATH if schema in _DEFAULT_PATH else [schema]:
                if Name(each, name.name) in created:
                    return Name(each, name.name)
        return Name(name.schema or self.first, name.name)
