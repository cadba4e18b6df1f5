"""Parses any stored text, and finds the calls in it."""

from collections.abc import Iterator
from itertools import islice, takewhile
from typing import Final, NamedTuple

from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.identifiers import NOT_A_NAME
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, SEPARATOR, SYSTEM_SCHEMAS, stored_name
from exdbsql.schema.lexer.tokens import scan, top_level
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression, parse_statement
from exdbsql.schema.syntax.tree import find_all, walk
from exdbsql.schema.versioning.overrides import bind_stored

STATEMENT_WORDS: Final = ("select", "with", "values", "table", "insert", "update", "delete", "merge")


class Call(NamedTuple):
    """The name in a call, with its offsets, and the number of arguments. An operator spans ``OPERATOR(name)``."""

    parts: tuple[str, ...]
    start: int
    end: int
    arguments: int
    is_operator: bool = False
    names_overload: bool = False

    def stored(self, database: str) -> str:
        """The stored name that a call in a stored text means."""
        *_, schema, name = PUBLIC_SCHEMA, *self.parts
        return name if SEPARATOR in name else stored_name(database, schema, name)


def trees(text: str) -> Iterator[tuple[int, nodes.Node]]:
    """The offset and the tree of an expression, a query, or each statement of a body."""
    for piece, offset in split_statements(text):
        first = next(scan(piece))
        is_statement = first.is_word(*STATEMENT_WORDS)
        try:
            tree = _tree(piece, is_statement)
        except Error:
            if not (first.is_symbol("(") or (is_statement and first.value not in NOT_A_NAME)):
                raise
            tree = _tree(piece, not is_statement)  # A query may be in parentheses, and a column may be named update.
        yield offset, tree


def _tree(text: str, is_statement: bool) -> nodes.Node:
    return bind_stored(parse_statement, text).tree if is_statement else bind_stored(parse_expression, text)


def implied_label(text: str, call: Call) -> int | None:
    """The offset for a label or an alias, if a column or a table in FROM has its name from the call."""
    for offset, tree in trees(text):
        for target in find_all(tree, nodes.Target):
            node: nodes.Node | None = target.value
            while isinstance(node, (nodes.Cast, nodes.Collate, nodes.Subscript, nodes.Case)):
                node = node.default if isinstance(node, nodes.Case) else node.operand
            if target.label is None and isinstance(node, nodes.Call) and offset + node.start == call.start:
                return offset + target.value_end
        for table in find_all(tree, nodes.FunctionTable):
            if table.alias is None and offset + table.functions[0].call.start == call.start:
                return function_table_end(text, offset, table)
    return None


def function_table_end(text: str, offset: int, table: nodes.FunctionTable) -> int:
    """The offset for the alias of a function in FROM."""
    tokens = scan(text, offset + table.start)
    last = next(one for one in top_level(tokens) if one.is_symbol(")"))
    return [last, *islice(tokens, 2 * table.with_ordinality)][-1].end


@text_cache(4096)
def calls_in(text: str) -> tuple[Call, ...]:
    """The calls that may mean a routine."""
    found = []
    for offset, tree in trees(text) if "(" in text else ():
        for node in find_all(tree, nodes.Call):
            tokens = islice(scan(text, offset + node.start), 6)
            name = list(takewhile(lambda token: not token.is_symbol("("), tokens))[::2]
            if name and name[-1].value == node.name and not node.is_sql_form and node.schema not in SYSTEM_SCHEMAS:
                parts = tuple(filter(None, (node.database, node.schema, node.name)))
                found.append(Call(parts, name[0].start, name[-1].end, len(node.args), False, bool(node.overload)))
        for one in walk(tree) if '"' in text else ():
            if isinstance(one, nodes.Operation) and len(one.name) == 1:
                *_, last = islice(scan(text, offset + one.start), 6 if one.overload else 4)
                operands = 2 - isinstance(one, nodes.Prefix)
                found.append(Call(one.name, offset + one.start, last.end, operands, True, bool(one.overload)))
    return tuple(found)
