"""The rows of ``pg_operator`` for user-defined operators."""

from collections.abc import Iterator
from typing import Any

from exdbsql.engine.query.catalog import roles
from exdbsql.engine.query.catalog.procedures import Procedure, Procedures
from exdbsql.engine.query.catalog.source import CatalogSource, row
from exdbsql.schema.lexer.stored_names import bare_name, schema_of
from exdbsql.schema.model.routines import Routine


def operand_oids(source: CatalogSource, operator: Routine) -> list[int]:
    """The OIDs of the types of the operands."""
    return [source.oid_of.type(source.routine_type(one.type)) for one in operator.arguments]


def function_of(source: CatalogSource, operator: Routine) -> Procedure | None:
    """The function that computes an operator."""
    assert operator.operation is not None
    return Procedures(source).closest(operator.operation.function, operand_oids(source, operator))


def _linked(source: CatalogSource, operator: Routine, link: str) -> int:
    """The commutator or the negator, preferably of the same schema. Either operator may name the other."""
    operands = operator.arguments[:: -1 if link == "commutator" else 1]
    for other in sorted(source.whole.operators, key=lambda one: schema_of(one.name) != schema_of(operator.name)):
        pairs = (operator, other), (other, operator)
        if other.arguments == operands and any(getattr(a.operation, link) == bare_name(b.name) for a, b in pairs):
            return source.oid_of.routine(other)
    return 0


def operator_rows(source: CatalogSource) -> Iterator[dict[str, Any]]:
    """One row for each operator."""
    for one in source.operators:
        assert one.operation is not None
        (*left, right), options, function = operand_oids(source, one), one.operation, function_of(source, one)
        yield row(
            oid=source.oid_of.routine(one), oprname=bare_name(one.name), oprnamespace=source.namespace(one.name),
            oprowner=roles.owner_id(source.access, one.key), oprkind="b" if left else "l", oprcanmerge=options.merges,
            oprcanhash=options.hashes, oprleft=left[0] if left else 0, oprright=right,
            oprresult=source.oid_of.type(source.routine_type(one.result)),
            oprcom=_linked(source, one, "commutator"), oprnegate=_linked(source, one, "negator"),
            oprcode=function.oid if function else 0,
            oprrest=options.restrict or "-", oprjoin=options.join or "-",
        )  # fmt: skip
