"""Parses CREATE DOMAIN and ALTER DOMAIN. Both statements hold the complete resulting domain."""

from dataclasses import replace
from itertools import count

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.type_rules import require_domain
from exdbsql.schema.ddl.constraints import skip_expression
from exdbsql.schema.ddl.names import read_if_exists, read_relation_name
from exdbsql.schema.ddl.storage import read_collation
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.domains import VALUE
from exdbsql.schema.model.objects.object_errors import undefined_type
from exdbsql.schema.model.statements.ddl_statements import AlterDomain, AlterType, CreateDomain, RenameType
from exdbsql.schema.model.text.expressions import (
    check_expression,
    default_expression,
)
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.domain_types import Domain, DomainCheck, base_and_domain
from exdbsql.schema.types.type_names import is_built_in, read_declared_type
from exdbsql.schema.types.utility_reader import UtilityReader


def read_create_domain(reader: UtilityReader) -> CreateDomain:
    """What follows CREATE DOMAIN."""
    name = read_relation_name(reader)
    reader.accept("as")
    base, parent = base_and_domain(read_declared_type(reader))
    domain = Domain(name, base=base, parent=parent)
    if parent is not None:
        domain = replace(domain, default=parent.default, collation=parent.collation)
    sets_default = False
    while reader.key != END:
        if reader.accept("default"):
            domain, sets_default = _with_default(reader, domain), True
        elif reader.next_is("collate"):
            domain = replace(domain, collation=read_collation(reader, base))
        else:
            domain = _with_constraint(reader, domain)
    return CreateDomain(domain, sets_default)


def read_alter_domain(reader: UtilityReader) -> AlterDomain | AlterType:
    """What follows ALTER DOMAIN."""
    with reader.locating(reader.token()):
        found = reader.user_type(is_built_in)
        if found is None:
            raise undefined_type(".".join(reader.dotted_name()), ())
        domain = require_domain(found.name, {found.name: found})
    if reader.accept("rename", "to"):
        return AlterType(domain.name, RenameType(reader.name("a domain name")))
    if reader.accept("set", "default"):
        return AlterDomain(domain, _with_default(reader, domain), sets_default=True)
    return AlterDomain(domain, _altered(reader, domain))


def _altered(reader: UtilityReader, domain: Domain) -> Domain:
    if reader.accept("add"):
        return _with_constraint(reader, domain)
    if reader.accept("drop", "default"):
        return replace(domain, default=None)
    for word in ("set", "drop"):
        if reader.accept(word, "not", "null"):
            return replace(domain, not_null=word == "set")
    verb = reader.expect_one_of("drop", "rename", "validate", expected="ADD, DROP, RENAME, SET or VALIDATE")
    reader.expect("constraint")
    if_exists = verb == "drop" and read_if_exists(reader)
    name = reader.name("a constraint name")
    checks = {check.name: check for check in domain.checks}
    if name not in checks and not if_exists:
        message = f'constraint "{name}" of domain "{domain.name}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    if verb == "drop":
        reader.accept_one_of("cascade", "restrict")
        checks.pop(name, None)
    elif verb == "rename":
        reader.expect("to")
        checks[name] = checks[name]._replace(name=_read_new_name(reader, domain))
    else:
        checks[name] = checks[name]._replace(is_valid=True)
    return replace(domain, checks=tuple(sorted(checks.values())))


def _with_default(reader: UtilityReader, domain: Domain) -> Domain:
    default = reader.parsed(skip_expression(reader), default_expression, domain.base)
    return replace(domain, default=default)


def _with_constraint(reader: UtilityReader, domain: Domain) -> Domain:
    name = _read_new_name(reader, domain) if reader.accept("constraint") else _generated_name(domain)
    if reader.accept("not", "null"):
        return replace(domain, not_null=True)
    if not domain.not_null and reader.accept("null"):
        return domain
    reader.expect_one_of("check", expected="CHECK or NOT NULL")
    expression = reader.parsed(reader.inside_parentheses(), check_expression, "", (VALUE,))
    check = DomainCheck(name, expression, not reader.accept("not", "valid"))
    return replace(domain, checks=tuple(sorted((*domain.checks, check))))


def _read_new_name(reader: UtilityReader, domain: Domain) -> str:
    name = reader.name("a constraint name")
    if any(check.name == name for check in domain.checks):
        message = f'constraint "{name}" for domain "{domain.name}" already exists'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
    return name


def _generated_name(domain: Domain) -> str:
    stem, taken = bare_name(domain.name).encode(), {check.name for check in domain.checks}
    suffixes = (f"_check{number or ''}" for number in count())
    names = (stem[: MAX_NAME_BYTES - len(suffix)].decode(errors="ignore") + suffix for suffix in suffixes)
    return next(name for name in names if name not in taken)
