"""Restores the kinds of tables from the output of pg_dump (:mod:`exdbsql.schema.model.kind_marks`).

pg_dump adds constraints after the rows, which a cluster refuses for a LOCAL or DISTRIBUTED table. There, the table gets
its keys from its mark, the statements that repeat them are skipped, and its foreign keys become NOT VALID.
"""

import re
from dataclasses import replace
from typing import Final, cast

from exdbsql.commands.context import CommandSession
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.ddl.storage import accept_table_parameters
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.schema.lexer.stored_names import bare_name, sibling_name
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.model.kind_marks import MARK_PREFIX
from exdbsql.schema.model.objects.table import REPLICATED, ForeignKey, IndexDef, Table, TableKind, UniqueKey
from exdbsql.schema.model.statements.ddl_actions import AddConstraint
from exdbsql.schema.model.statements.ddl_statements import AlterTable, CreateIndex, CreateTable, DdlStatement
from exdbsql.schema.types.utility_reader import UtilityReader

_MARK: Final = re.compile(rf"{MARK_PREFIX}(\d+)")


def with_marked_kind(statement: CreateTable, *, in_cluster: bool) -> CreateTable:
    """The statement with the clauses of the table's own mark in place of all marks."""
    table = statement.table
    marks = {int(found[1]): check for check in table.checks if (found := _MARK.fullmatch(bare_name(check.name)))}
    texts = (
        [one.value for one in tokenize(marks[max(marks)].expression) if one.kind is TokenKind.STRING] if marks else []
    )
    if len(texts) != 1 or table.is_temporary:
        return statement
    head, *keys = [one.text for one in split_statements(texts[0])] or [""]
    reader = UtilityReader(head, tokenize(head))
    kind = TableKind[reader.expect_one_of("replicated", "distributed", "local", expected="a table kind").upper()]
    parameters = accept_table_parameters(reader)
    reader.expect_end()
    checks = tuple(check for check in table.checks if check not in marks.values())
    made = replace(statement, table=replace(table, kind=kind, checks=checks, **parameters), omitted=frozenset())
    for key in keys if in_cluster and not table.unique_keys else ():
        made = _with_key(made, key)
    return made


def _with_key(statement: CreateTable, clause: str) -> CreateTable:
    table, reader = statement.table, UtilityReader(clause, tokenize(clause))
    if reader.accept("index"):
        name = quote_name(sibling_name(table.name, reader.name("an index name")))
        sql = f"CREATE UNIQUE INDEX {name} ON {quote_name(table.name)} {clause[reader.start :]}"
        return replace(statement, exclusions=(*statement.exclusions, cast(CreateIndex, parse_ddl(sql)[0]).index))
    reader.expect("constraint")
    match parse_ddl(f"ALTER TABLE {quote_name(table.name)} ADD {clause}"):
        case [AlterTable(_, (AddConstraint(UniqueKey() as key, primary),))]:
            if primary and not key.deferrable:
                return replace(statement, table=replace(table, primary_key=key))
            return replace(statement, table=replace(table, uniques=(*table.uniques, key)))
    raise reader.error(expected="a key")


def for_restore(session: CommandSession, statement: DdlStatement) -> DdlStatement | None:
    """The form in which a cluster accepts a statement of a dump, or None if the table's mark has had its effect.

    A dump turns ``check_function_bodies`` off.
    """
    if not session.engine.in_cluster or session.settings.get("check_function_bodies") == "on":
        return statement
    match statement:
        case CreateIndex(IndexDef(unique=True) as index) if _node_local(session, index.table):
            return None if session.dictionary.indexes.get(index.name) == index else statement
        case AlterTable(name, (AddConstraint(key) as action,)) if table := _node_local(session, name):
            if isinstance(key, UniqueKey) and key in table.unique_keys:
                return None if action.primary == (key == table.declared_primary_key) else statement
            needs_waiver = session.block.autocommitting and table.on_error != "quarantine"
            if isinstance(key, ForeignKey) and key.is_valid and needs_waiver:
                session.notice(
                    f'foreign key "{bare_name(key.name)}" of table "{bare_name(name)}" is NOT VALID, '
                    "because no node can check the rows of the others"
                )
                return replace(statement, actions=(replace(action, constraint=replace(key, is_valid=False)),))
    return statement


def _node_local(session: CommandSession, name: str) -> Table | None:
    table = session.dictionary.tables.get(name)
    return None if table is None or table.is_temporary or table.kind is REPLICATED else table
