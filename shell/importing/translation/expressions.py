"""Translates expressions and queries into the target's dialect.

sqlglot resolves the names and infers the types. It translates syntax but not always meaning, so each source supplies a
rewrite that corrects or refuses what differs.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import sqlglot
from sqlglot import exp
from sqlglot.errors import ErrorLevel, ParseError, SqlglotError
from sqlglot.optimizer.annotate_types import annotate_types
from sqlglot.optimizer.qualify import qualify
from sqlglot.optimizer.scope import Scope, traverse_scope
from sqlglot.schema import MappingSchema

from exdbsql.shell.importing.steps import Name
from exdbsql.shell.importing.translation.names import quote

type Node = Any  # The base class of sqlglot's nodes differs between the supported versions.

# The rewrite of a column may need the rewritten subquery that it comes from.
_SOURCES_FIRST = {"with": -3, "from": -2, "join": -1}


class UntranslatableError(Exception):
    """A construct has no translation with the same meaning. The message is the reason of an `Omission`."""


class Column(NamedTuple):
    """The name and SQL type of a column in the target."""

    name: str
    type: str
    difference: str = ""  # how an expression that reads the column can differ from the source


class Relation(NamedTuple):
    """A table or view in the target, with its columns by their names in the source."""

    name: Name
    columns: Mapping[str, Column]


class Query(NamedTuple):
    """A translated query with its output columns."""

    sql: str
    columns: list[Column]


@dataclass
class Translator:
    """Translates from one dialect. Every method raises `UntranslatableError`."""

    dialect: str
    # Receives each node after its children, with `node.type` set. Returns the node or its replacement.
    rewrite: Callable[[Node], Node]
    relations: dict[str, Relation] = field(default_factory=dict)  # by their names in the source
    differences: set[str] = field(default_factory=set)  # how the answers can differ; `rewrite` adds the reasons

    def collect_differences(self) -> set[str]:
        """Returns a new set, which receives the differences of the following translations."""
        self.differences = set()
        return self.differences

    def parse(self, sql: str) -> Node:
        """Parses a statement or an expression."""
        with _refusals():
            return sqlglot.parse_one(sql, read=self.dialect)

    def expression(self, source: str | Node, table: Relation | None = None) -> str:
        """Translates an expression over the columns of one table."""
        root = exp.Paren(this=self._tree(source))
        with _refusals():
            for reference in list(root.find_all(exp.Column)):
                column = _bind(reference, table, self.differences)
                reference.set("table", None)
                reference.type = _data_type(column.type)
            annotate_types(root, dialect=self.dialect, overwrite_types=False)
            return _print(self._rewritten(root.this))

    def query(self, source: str | Node) -> Query:
        """Translates a query over `relations`."""
        tree = self._tree(source)
        if not isinstance(tree, exp.Query):
            raise UntranslatableError("it is not a SELECT")
        with _refusals():
            labels = {each.alias_or_name.lower(): each.alias_or_name for each in tree.selects}
            used = self._used_relations(tree)
            spelling = {name.lower(): name for each in used.values() for name in each.columns} | labels
            tree = self._resolved(tree, used)
            names = [spelling.get(name, name) for name in tree.named_selects]
            _rename(tree, used, self.differences)
            tree = self._rewritten(tree)
            types = [type_of(each.unalias()) for each in tree.selects]
            return Query(_print(tree), list(map(Column, names, types)))

    def _tree(self, source: str | Node) -> Node:
        return self.parse(source) if isinstance(source, str) else source.copy()

    def _used_relations(self, tree: Node) -> dict[str, Relation]:
        folded = {name.lower(): relation for name, relation in self.relations.items()}
        local = {cte.alias.lower() for cte in tree.find_all(exp.CTE)}
        used: dict[str, Relation] = {}
        for table in tree.find_all(exp.Table):
            key = table.name.lower()
            relation = self.relations.get(table.name) or folded.get(key)
            if relation is None and key not in local:
                raise UntranslatableError(f'it reads "{table.name or table.this}", which is not imported')
            if relation and used.setdefault(key, relation) is not relation:
                raise UntranslatableError("it reads tables whose names differ only in case")
        return used

    def _resolved(self, tree: Node, used: Mapping[str, Relation]) -> Node:
        for node in list(tree.walk()):
            if isinstance(node, exp.Identifier):
                node.set("this", node.name.lower())
            elif isinstance(node, exp.Table | exp.Column):
                node.set("db", None)
        types: dict[str, object] = {
            key: {name.lower(): _data_type(column.type) for name, column in relation.columns.items()}
            for key, relation in used.items()
        }
        schema = MappingSchema(types, dialect=self.dialect, normalize=False)
        return annotate_types(qualify(tree, dialect=self.dialect, schema=schema), schema=schema, dialect=self.dialect)

    def _rewritten(self, node: Node) -> Node:
        for child in sorted(node.iter_expressions(), key=lambda each: _SOURCES_FIRST.get(each.key, 0)):
            # A rewrite may move the child into a new node, which changes its position.
            key, index = child.arg_key, child.index
            replacement = self._rewritten(child)
            if replacement is not child:
                node.set(key, replacement, index)
        result = self.rewrite(node)
        if result.type is None:
            result.type = node.type
        return result


def _rename(tree: Node, used: Mapping[str, Relation], differences: set[str]) -> None:
    """Gives tables and columns their names in the target. Every table has an alias by now, which stays."""
    scopes = traverse_scope(tree)
    for scope in scopes:
        for reference in list(scope.find_all(exp.Column)):
            source = _source(scope, reference.table)
            if isinstance(source, exp.Table) and source.name in used:
                _bind(reference, used[source.name], differences)
    tables = {id(each): each for scope in scopes for each in scope.sources.values() if isinstance(each, exp.Table)}
    for table in tables.values():
        if relation := used.get(table.name):
            table.set("this", exp.to_identifier(relation.name.name))
            table.set("db", exp.to_identifier(relation.name.schema))


def _source(scope: Scope | None, alias: str) -> object:
    while scope and alias not in scope.sources:
        scope = scope.parent
    return scope.sources[alias] if scope else None


def _bind(reference: Node, table: Relation | None, differences: set[str]) -> Column:
    """Gives a reference the name of its column in the target, and records the column's difference."""
    column = _column(table, reference.name)
    reference.set("this", exp.to_identifier(column.name))
    if column.difference:
        differences.add(column.difference)
    return column


def _column(table: Relation | None, name: str) -> Column:
    for candidate, column in table.columns.items() if table else ():
        if candidate.lower() == name.lower():
            return column
    raise UntranslatableError(f'column "{name}" is not imported')


def _data_type(name: str) -> Node:
    return exp.DataType.build(name, dialect="postgres", udt=True)


def type_of(node: Node) -> str:
    """Returns the name of the node's type as sqlglot prints it for PostgreSQL, or "unknown"."""
    return str(node.type.sql("postgres")) if node.type else "unknown"


def _print(tree: Node) -> str:
    for identifier in tree.find_all(exp.Identifier):
        identifier.set("quoted", quote(identifier.name) != identifier.name)
    return str(tree.sql("postgres", unsupported_level=ErrorLevel.IMMEDIATE, comments=False))


@contextmanager
def _refusals() -> Iterator[None]:
    try:
        yield
    except ParseError as error:
        place = f' at "{error.errors[0]["highlight"]}"' if error.errors else ""
        raise UntranslatableError(f"its syntax is not understood{place}") from error
    except SqlglotError as error:
        raise UntranslatableError(str(error).partition("\n")[0]) from error
    except RecursionError as error:
        raise UntranslatableError("it is nested too deeply") from error
