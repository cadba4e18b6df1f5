"""Collations and statistics objects: members of a schema that have only a definition, an owner and a comment."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import schema_of
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS
from exdbsql.schema.types.collations import icu_rule

PARTS: Final = {
    "collation": "collations",
    "statistics": "statistics",
    "publication": "publications",
    "event trigger": "event_triggers",
    **SEARCH_PARTS,
}
"""The part of the dictionary for the word by which DDL names each kind."""
OF_DATABASE: Final = ("publication", "event trigger")
"""The kinds that belong to a database, and to none of its schemas."""
STATISTICS_KINDS: Final = {"ndistinct": "d", "dependencies": "f", "mcv": "m"}


class Collation(NamedTuple):
    """The result of CREATE COLLATION. Only its name and its comment can change.

    Attributes:
        provider: icu or libc. In a statement, "" stands for FROM, and `locale` is the name of the source.
        ctype: LC_CTYPE, for libc.
    """

    name: str
    provider: str
    locale: str
    ctype: str = ""
    is_deterministic: bool = True
    comment: str | None = None

    @property
    def rule(self) -> str | None:
        """See :mod:`exdbsql.schema.types.collations`. A locale of libc has the ICU order of its language."""
        locale = self.locale if self.provider == "icu" else self.locale.partition(".")[0].partition("@")[0]
        if self.provider == "libc" and locale in ("C", "POSIX"):
            return None
        return icu_rule(locale, is_deterministic=self.is_deterministic)


class ExtendedStatistics(NamedTuple):
    """The result of CREATE STATISTICS. The planner samples rows, so it does not read these objects.

    Attributes:
        keys: the columns and the expressions, as canonical text.
        kinds: keys of `STATISTICS_KINDS`. None of them means all.
    """

    name: str
    table: str
    keys: tuple[str, ...]
    kinds: tuple[str, ...] = ()
    target: int = -1
    comment: str | None = None


SchemaObject = Collation | ExtendedStatistics


def object_terms(name: str, value: SchemaObject) -> Iterator[tuple[str, str]]:
    """What an object depends on."""
    yield "schema", schema_of(name)
    if isinstance(value, ExtendedStatistics):
        yield "columns", value.table


def object_sql(one: SchemaObject) -> str:
    """The statements that create an object, with stored names."""
    name = f"{'COLLATION' if isinstance(one, Collation) else 'STATISTICS'} {quote_name(one.name)}"
    if isinstance(one, Collation):
        locale = quote_text(one.locale)
        options = (
            f"locale = {locale}"
            if one.provider == "icu"
            else f"lc_collate = {locale}, lc_ctype = {quote_text(one.ctype)}"
        )
        found = [
            f"CREATE {name} (provider = {one.provider}, {options}{', deterministic = false' * (not one.is_deterministic)});"
        ]
    else:
        kinds, keys = f" ({', '.join(one.kinds)})" * bool(one.kinds), ", ".join(f"({key})" for key in one.keys)
        found = [f"CREATE {name}{kinds} ON {keys} FROM {quote_name(one.table)};"]
        found += [f"ALTER {name} SET STATISTICS {one.target};"] * (one.target >= 0)
    return "\n".join([*found, f"COMMENT ON {name} IS {quote_text(one.comment)};"] if one.comment else found)
