"""Finds the stored expressions in which a routine would ignore the ICU collation of its arguments."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.binder.routines.inlining import inlined
from exdbsql.engine.query.functions.c_locale import depends_on_locale
from exdbsql.engine.query.ir.expressions import Call, Compare
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.semantics.collation_derivation import Collations
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.objects.domains import as_table
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.collations import is_icu
from exdbsql.schema.types.domain_types import Domain

_PLACES: Final = ("generated", "check", "index", "default", "domain check", "domain default")
_COLLATED: Final = ("<", "<=", ">", ">=", "greatest", "least")


def lost_collation(stored: StoredText, dictionary: Dictionary) -> str | None:
    """A built-in ICU collation that a routine does not get and may need. DDL reports an invalid expression later."""
    if stored.place not in _PLACES or not dictionary.routines:
        return None
    table = dictionary.tables.get(stored.owner.table) if stored.place == "index" else stored.owner
    if isinstance(domain := table, Domain):  # VALUE has the collation of the base type.
        table = as_table(domain)
        table = replace(table, columns=(replace(table.columns[0], collation=domain.base_collation),))
    if isinstance(table, Table) and (any(one.collation for one in table.columns) or "collate" in stored.text.lower()):
        with suppress(DataError, NotSupportedError, ProgrammingError):
            return next(_lost(stored, dictionary, table), None)
    return None


def _lost(stored: StoredText, dictionary: Dictionary, table: Table) -> Iterator[str]:
    place = "an index predicate" if stored.place == "index" else "CHECK"
    context, node, _ = stored_expression(stored.text, dictionary, table, ROW_REL, place)
    row = table_source(table, table.name, ROW_REL)
    nodes = list(walk(row_binder(context, place, row).bind(node)))
    collations = Collations(dictionary, nodes, {ROW_REL: table}, {})
    for call in nodes:
        if isinstance(call, Call) and call.routine and (name := collations.passed_on(*call.args)) and is_icu(name):
            body = inlined(row_binder(context, "an index predicate", row), call.routine, call.args)
            if body is None or any(map(_may_use_collation, walk(body))):
                yield name


def _may_use_collation(part: object) -> bool:
    if isinstance(part, Compare):
        return part.op in _COLLATED and part.left.known_type.is_text
    return isinstance(part, Call) and (
        part.routine is not None or depends_on_locale(part) or part.name.partition(" ")[0] in _COLLATED
    )
