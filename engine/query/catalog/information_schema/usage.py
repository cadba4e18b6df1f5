"""The views that show which objects of the role are used by views, routines and checks. They follow ``pg_depend``."""

from collections.abc import Iterable

from exdbsql.engine.query.catalog import definitions
from exdbsql.engine.query.catalog.information_schema.relations import standard_relations
from exdbsql.engine.query.catalog.information_schema.routines import routine_key, routine_names, specific_name
from exdbsql.engine.query.catalog.information_schema.visibility import owns
from exdbsql.engine.query.catalog.procedures import Procedures
from exdbsql.engine.query.catalog.row_functions import named_rows
from exdbsql.engine.query.catalog.source import CatalogSource, Rows

_Names = dict[tuple[int, int], tuple[object, ...]]
"""The values that name objects, by OID and column number."""


def _uses(source: CatalogSource, users: _Names, used: _Names, *, of_columns: bool = False) -> list[tuple[object, ...]]:
    pairs = dict.fromkeys(
        ((one["objid"], 0), (one["refobjid"], one["refobjsubid"] if of_columns else 0))
        for one in named_rows("pg_depend", source)
        if one["deptype"] == "n"
    )
    return [(*users[user], *used[target]) for user, target in pairs if user in users and target in used]


def _views(source: CatalogSource) -> _Names:
    return {(source.oid_of.rule(name), 0): source.full_name(name) for name in source.views}


def _routines(source: CatalogSource) -> _Names:
    return {(one.oid, 0): tuple(routine_names(source, one).values()) for one in Procedures(source).own}


def _own_relations(source: CatalogSource, names: Iterable[str]) -> _Names:
    return {(source.oid_of.relation(name), 0): source.full_name(name) for name in names if owns(source, name)}


def _own_columns(source: CatalogSource) -> _Names:
    return {
        (source.oid_of.relation(name), number): (*source.full_name(name), column.name)
        for name in standard_relations(source)
        if owns(source, name)
        for number, column in enumerate(source.columns(name), 1)
    }


def _own_routines(source: CatalogSource) -> _Names:
    own = (one for one in Procedures(source).own if owns(source, routine_key(one)))
    return {(one.oid, 0): specific_name(source, one) for one in own}


def view_table_usage(source: CatalogSource) -> Rows:
    """The tables and views that views read."""
    pairs = _uses(source, _views(source), _own_relations(source, standard_relations(source)))
    return [names for names in pairs if names[1:3] != names[4:]]  # The rule of a view also depends on that view.


def view_column_usage(source: CatalogSource) -> Rows:
    """The columns that views read."""
    return _uses(source, _views(source), _own_columns(source), of_columns=True)


def view_routine_usage(source: CatalogSource) -> Rows:
    """The routines that views call."""
    return _uses(source, _views(source), _own_routines(source))


def check_constraint_routine_usage(source: CatalogSource) -> Rows:
    """The routines that checks call."""
    found = *definitions.constraints(source), *definitions.domain_constraints(source)
    checks: _Names = {(oid, 0): source.full_name(owner.name, one.name) for oid, owner, one in found}
    return _uses(source, checks, _own_routines(source))


def routine_routine_usage(source: CatalogSource) -> Rows:
    """The routines that standard bodies and defaults call."""
    callers: _Names = {(one.oid, 0): specific_name(source, one) for one in Procedures(source).own if one.kind != "a"}
    return _uses(source, callers, _own_routines(source))


def routine_table_usage(source: CatalogSource) -> Rows:
    """The tables and views that standard bodies name."""
    return _uses(source, _routines(source), _own_relations(source, standard_relations(source)))


def routine_column_usage(source: CatalogSource) -> Rows:
    """The columns that standard bodies name."""
    return _uses(source, _routines(source), _own_columns(source), of_columns=True)


def routine_sequence_usage(source: CatalogSource) -> Rows:
    """The sequences that standard bodies and defaults name."""
    return _uses(source, _routines(source), _own_relations(source, source.sequences))
