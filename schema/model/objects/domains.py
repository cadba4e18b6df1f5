"""The meaning and the SQL text of domains.

A column of a domain has the base type and refers to the domain. The engine enforces the domain's rules by treating
them as rules of the table (`expanded`).
"""

from collections.abc import Iterator
from dataclasses import field
from typing import Final, NoReturn

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.objects.table import Check, Column, Table, TableKind
from exdbsql.schema.model.text.expressions import with_renamed_column
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.collations import collate_sql
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.nested_types import has_field_domains, user_types
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import stored_type_sql

VALUE: Final = "value"
"""The name of the tested value in a domain's constraints."""
FIELD_CHECK: Final = "exdbsql_check_fields"
"""The function that checks the fields of a composite value against their domains. It returns true or fails."""
ELEMENT_CHECK: Final = "exdbsql_check_elements"
"""Takes an array column and a condition in which that column stands for each element. It is false if a condition is.

Without a condition, it fails for a NULL element.
"""

_over_column: Final = text_cache(1024)(with_renamed_column)


@lazy_dataclass(frozen=True)
class InheritedCheck(Check):
    """A check that a column has from a domain.

    Attributes:
        collation: that domain's `base_collation`.
        plain_expression: `expression` without the COLLATE clauses that hide a nondeterministic collation.
        domain: the name that its error reports.
    """

    collation: str | None = None
    plain_expression: str = ""
    domain: str = field(default="", compare=False)


def domain_violation(domain: str, constraint: str | None = None) -> NoReturn:
    """Raise the error for a check of a domain, or else for its NOT NULL."""
    domain = domain.removesuffix("[]")
    if constraint is None:
        error = IntegrityError(f"domain {domain} does not allow null values", sqlstate=sqlstate.NOT_NULL_VIOLATION)
    else:
        message = f'value for domain {domain} violates check constraint "{constraint}"'
        error = IntegrityError(message, sqlstate=sqlstate.CHECK_VIOLATION, constraint=constraint)
    _, error.schema, error.datatype = split_name(domain)
    raise error


def required_domains(table: Table) -> tuple[tuple[int, str], ...]:
    """The position and the domain of each column whose domain forbids NULL."""
    columns = table.columns if table.query is None else ()
    return tuple((at, one.domain.name) for at, one in enumerate(columns) if one.domain and one.domain.forbids_null)


def expanded(table: Table) -> Table:
    """An equivalent table without domains. A column's own default takes precedence."""
    if table.query is not None:  # As in PostgreSQL, a materialized view takes any row of its query.
        table = replace(table, columns=tuple(replace(one, domain=None) for one in table.columns))
    inherited: tuple[Check, ...]
    inherited = tuple(check for one in table.columns if one.domain for check in _checks(one.domain, one))
    of_fields = (_field_check(one) for one in table.columns if has_field_domains(one.type))
    inherited += tuple(check for check in of_fields if all(check.expression != one.expression for one in table.checks))
    if table.kind is TableKind.DISTRIBUTED:
        inherited = tuple(replace(check, uses_session_zone=False) for check in inherited)
    columns = tuple(map(expanded_column, table.columns))
    is_same = columns == table.columns and not inherited
    return table if is_same else replace(table, columns=columns, checks=inherited + table.checks)


def has_zoned_domains(kind: SqlType) -> bool:
    """Whether a domain at any depth has a check that uses the session's time zone."""
    return any(check.uses_session_zone for one in user_types(kind) if isinstance(one, Domain) for check in one.checks)


def _field_check(column: Column) -> Check:
    uses_zone = has_zoned_domains(column.type)
    text = f"{FIELD_CHECK}({quote_name(column.name)})"
    return InheritedCheck(FIELD_CHECK, text, uses_session_zone=uses_zone, plain_expression=text)


def _checks(domain: Domain, column: Column) -> Iterator[InheritedCheck]:
    for one in domain.chain:
        if isinstance(element := one.element, Domain):
            call = f"{ELEMENT_CHECK}({quote_name(column.name)}"
            if element.forbids_null:
                yield InheritedCheck(ELEMENT_CHECK, f"{call})", plain_expression=f"{call})")
            for check in _checks(element, column):
                plain = f"{call}, {check.plain_expression})"
                yield replace(check, expression=f"{call}, {check.expression})", plain_expression=plain)
        for name, text, is_valid, uses_zone in sorted(one.checks):
            plain = _over_column(text, VALUE, column.name)
            condition = plain if column.key_rule is None else _condition(text, column)
            yield InheritedCheck(name, condition, is_valid, uses_zone, one.base_collation, plain, domain.name)


def _condition(text: str, column: Column) -> str:
    """A constraint of a domain over a column. As in PostgreSQL, VALUE has neither's nondeterministic collation."""
    for start in sorted((one.start for one in find_all(parse_expression(text), nodes.ColumnRef)), reverse=True):
        text = f'{text[:start]}({quote_name(column.name)} COLLATE "default"){text[next(scan(text, start)).end :]}'
    return text


def expanded_column(column: Column) -> Column:
    """The column with the default and the NOT NULL of its domain."""
    domain = column.domain
    if domain is None:
        return column
    default = None if column.generated or column.identity else column.default or domain.default
    return replace(column, domain=None, not_null=column.not_null or domain.forbids_null, default=default)


def as_table(domain: Domain) -> Table:
    """A table with the single column VALUE, over which the domain's expressions are bound."""
    return expanded(Table(0, domain.name, TableKind.LOCAL, (Column(VALUE, domain.base, domain=domain),)))


def create_domain_sql(domain: Domain) -> str:
    """The CREATE DOMAIN statement."""
    parts = [f"CREATE DOMAIN {domain} AS {stored_type_sql(domain.declared_base)}{collate_sql(domain.collation)}"]
    if domain.default is not None or (domain.parent and domain.parent.default):
        parts.append(f"DEFAULT {domain.default or 'NULL'}")
    if domain.not_null:
        parts.append("NOT NULL")
    for name, expression, is_valid, _ in domain.checks:
        parts.append(f"CONSTRAINT {quote_name(name)} CHECK ({expression}){'' if is_valid else ' NOT VALID'}")
    return " ".join(parts)
