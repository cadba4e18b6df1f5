"""Describes user-defined collations and statistics objects in the catalogs."""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array, row
from exdbsql.schema.bound.binder import with_built_in_calls
from exdbsql.schema.changes.statistics_changes import key_column
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.schema_objects import PARTS, STATISTICS_KINDS, ExtendedStatistics, SchemaObject
from exdbsql.schema.model.text.canonical import called_function
from exdbsql.schema.types.collations import is_collation
from exdbsql.schema.values.array import Array

_UTF8: Final = 6


def listed_objects(source: CatalogSource) -> Iterator[tuple[str, int, SchemaObject]]:
    """The kind, the OID and the definition of each object of the database."""
    for kind, part in PARTS.items():
        for name, one in source.whole.listed(getattr(source.dictionary, part)).items():
            yield kind, source.oid_of.named(kind, name), one


def collation_oid(source: CatalogSource, name: str) -> int:
    """The OID of a built-in or user-defined collation."""
    return oids.collation_oid(name) if is_collation(name) else source.oid_of.named("collation", name)


def collation_rows(source: CatalogSource) -> Rows:
    """The rows of ``pg_collation`` for user-defined collations."""
    for name, one in source.whole.listed(source.dictionary.collations).items():
        owner = roles.owner_id(source.access, ObjectKey("collation", name))
        locales = (-1, None, None, one.locale) if one.provider == "icu" else (_UTF8, one.locale, one.ctype, None)
        provider = "i" if one.provider == "icu" else "c"
        yield (
            collation_oid(source, name),
            bare_name(name),
            source.namespace(name),
            owner,
            provider,
            one.is_deterministic,
            *locales,
            None,
        )


def _keys(source: CatalogSource, one: ExtendedStatistics) -> tuple[list[int], list[str]]:
    """The positions of the columns in ascending order, and the expressions."""
    names = list(filter(None, map(key_column, one.keys)))
    positions = source.dictionary.tables[one.table].column_positions(names)
    return sorted(positions), [with_built_in_calls(key, source.names) for key in one.keys if key_column(key) is None]


def pg_statistic_ext(source: CatalogSource) -> Rows:
    """The rows of ``pg_statistic_ext``."""
    for name, one in source.whole.listed(source.dictionary.statistics).items():
        positions, expressions = _keys(source, one)
        kinds = [STATISTICS_KINDS[kind] for kind in one.kinds or STATISTICS_KINDS if len(one.keys) > 1]
        yield row(
            oid=source.oid_of.named("statistics", name), stxrelid=source.oid_of.relation(one.table),
            stxname=bare_name(name), stxnamespace=source.namespace(name), stxstattarget=one.target,
            stxowner=roles.owner_id(source.access, ObjectKey("statistics", name)),
            stxkeys=array(at + 1 for at in positions), stxkind=array(kinds + ["e"] * bool(expressions)),
            stxexprs=", ".join(expressions) or None,
        )  # fmt: skip


class ObjectFunctions:
    """The information functions for these objects and for operators. Each method has the name of its function."""

    _source: CatalogSource

    def _statistics(self, oid: int) -> ExtendedStatistics | None:
        found = (one for _, own, one in listed_objects(self._source) if own == oid)
        return next((one for one in found if isinstance(one, ExtendedStatistics)), None)

    def pg_get_statisticsobjdef_expressions(self, oid: int) -> Array | None:
        """The expressions of a statistics object."""
        source, one = self._source, self._statistics(oid)
        if one is None:
            return None
        return (
            array(source.expression_sql(text, source.dictionary.tables[one.table]) for text in _keys(source, one)[1])
            or None
        )

    def pg_get_statisticsobjdef_columns(self, oid: int) -> str | None:
        """The columns and expressions of a statistics object."""
        source, one = self._source, self._statistics(oid)
        if one is None:
            return None
        table, (positions, expressions) = source.dictionary.tables[one.table], _keys(source, one)
        texts = (source.expression_sql(text, table, True) for text in expressions)
        names = (quote_name(table.columns[at].name) for at in positions)
        return ", ".join([*names, *(text if called_function(text) else f"({text})" for text in texts)])

    def pg_get_statisticsobjdef(self, oid: int) -> str | None:
        """The CREATE STATISTICS statement."""
        names, one = self._source.names, self._statistics(oid)
        if one is None:
            return None
        kinds = f" ({', '.join(one.kinds)})" * (0 < len(one.kinds) < len(STATISTICS_KINDS))
        keys = self.pg_get_statisticsobjdef_columns(oid)
        return f"CREATE STATISTICS {names.qualified(one.name)}{kinds} ON {keys} FROM {names.shown(one.table)}"

    def pg_statistics_obj_is_visible(self, oid: int) -> bool | None:
        """Whether the search path finds a statistics object."""
        one = self._statistics(oid)
        return None if one is None else self._source.names.entry("statistics", (bare_name(one.name),)) == one.name

    def pg_collation_is_visible(self, oid: int) -> bool:
        """Whether the search path finds a collation."""
        found = (one.name for _, own, one in listed_objects(self._source) if own == oid)
        return all(self._source.names.entry("collations", (bare_name(name),)) == name for name in found)

    def pg_operator_is_visible(self, oid: int) -> bool:
        """Whether the search path finds an operator before others of its name and operands."""
        source = self._source.about(oid)
        for one in source.operators:
            if source.oid_of.routine(one) == oid:
                named = source.names.operators((bare_name(one.name),))
                return one == next((other for _, other in named if other.signature == one.signature), None)
        return True
