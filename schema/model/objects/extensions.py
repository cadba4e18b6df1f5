"""Installed extensions, and the names of their members in SQL text.

Stored text names a type or a function of an extension as ``pg_catalog.name``. That spelling depends neither on a search
path nor on the extension's schema, and no object of a user can take it over.
"""

from collections.abc import Iterator
from typing import NamedTuple

from exdbsql.schema.extensions.manifests import Manifest, extensions, listing
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_schema
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.text.canonical import canonical_tokens


class Extension(NamedTuple):
    """An extension in one database. `name` and `schema` are stored names, both in the form of a schema's."""

    name: str
    schema: str
    version: str
    comment: str | None

    @property
    def manifest(self) -> Manifest:
        """What the extension provides."""
        return extensions()[bare_name(self.name)]


def required_by(name: str) -> list[str]:
    """The stored names of the extensions that one needs."""
    return [stored_schema(split_name(name)[0], one) for one in extensions()[bare_name(name)].requires]


def create_extension_sql(extension: Extension, *, stored: bool = True) -> list[str]:
    """The statements that install an extension. Without `stored`, they are for a session in its database."""
    name, schema = (quote_name(one if stored else bare_name(one)) for one in (extension.name, extension.schema))
    script = [f"CREATE EXTENSION IF NOT EXISTS {name} WITH SCHEMA {schema};"]
    if extension.comment != extension.manifest.comment:
        text = "NULL" if extension.comment is None else quote_text(extension.comment)
        script.append(f"COMMENT ON EXTENSION {name} IS {text};")
    return script


def providers(function: str) -> tuple[Manifest, ...]:
    """The extensions without which no function has this name."""
    return tuple(one for one in listing("functions", function) if one.version and function not in one.overloaded)


@text_cache(4096)
def mentioned_extensions(text: str) -> tuple[str, ...]:
    """The extensions whose members a text may use. Only the binder can tell whether it does."""
    return tuple(sorted({one.name for one in _mentioned(text)}))


def _mentioned(text: str) -> Iterator[Manifest]:
    """The extension of each word or symbol that may mean one of its members.

    The operators of an extension with types and its overloads are omitted, because their operands already depend on it.
    That does not hold for an extension that builds on another.
    """
    tokens = canonical_tokens(text)
    for at, token in enumerate(tokens):
        found: tuple[Manifest, ...] = ()
        if token.kind is TokenKind.SYMBOL:
            found = tuple(one for one in listing("operators", token.value) if one.requires or not one.types)
        elif token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME):
            is_called = at + 1 < len(tokens) and tokens[at + 1].is_symbol("(")
            found = listing("types", token.value.removeprefix("_")) + providers(token.value) * is_called
        yield from (one for one in found if one.version)


def is_member_call(text: str) -> bool:
    """Whether a stored expression begins with the call of a function that only an extension has."""
    schema, _, name = text.partition("(")[0].partition(".")
    return schema == "pg_catalog" and bool(providers(name))
