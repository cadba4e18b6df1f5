"""Normalizes the query of a view and finds the relations that it reads."""

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_query
from exdbsql.schema.syntax.tree import children, find_all, walk
from exdbsql.schema.versioning.overrides import bind_stored


def canonical_query(text: str) -> str:
    """A query as canonical text. Raises ProgrammingError 42601, and 42P02 for parameters, with a position."""
    for parameter in find_all(parse_query(text), nodes.Parameter):
        message = "parameters are not allowed in views"
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_PARAMETER, position=parameter.start, statement=text)
    return canonical_text(text)


def parse_stored_query(query: str) -> nodes.Query:
    """The tree of a stored query, which may have syntax that a new one cannot have."""
    return bind_stored(parse_query, query)


@text_cache(256)
def read_relations(query: str) -> frozenset[str]:
    """The tables and views that a canonical query reads, other than those that it names with a system schema."""
    tables = table_nodes(parse_stored_query(query))
    return frozenset(
        table.parts[-1] for table in tables if len(table.parts) == 1 or table.parts[-2] not in SYSTEM_SCHEMAS
    )


def table_nodes(root: nodes.Node) -> list[nodes.TableRef]:
    """The nodes that name a table or a view, and not a common table or, in a locking clause, an alias."""
    found = []
    todo: list[tuple[nodes.Node, frozenset[str]]] = [(root, frozenset())]
    while todo:
        node, hidden = todo.pop()
        if isinstance(node, nodes.TableRef) and (len(node.parts) > 1 or node.parts[0] not in hidden):
            found.append(node)
        target = node.table if isinstance(node, nodes.Change) else None  # No common table hides it.
        clause = node.with_ if isinstance(node, nodes.Statement) else None
        if clause is not None:
            names = [table.name for table in clause.tables]
            todo += [
                (one, hidden.union(names if clause.is_recursive else names[:i])) for i, one in enumerate(clause.tables)
            ]
            hidden = hidden.union(names)
        todo += [
            (child, frozenset() if child is target else hidden)
            for child in children(node)
            if not isinstance(child, (nodes.With, nodes.LockingClause))
        ]
    return found


def mentioned_names(root: nodes.Node) -> frozenset[str]:
    """The names of relations, columns and windows in a tree, whatever they refer to."""
    names: set[str | None] = set()
    for node in walk(root):
        match node:
            case nodes.ColumnRef() | nodes.Star() | nodes.TableRef():
                names.update(node.parts)
            case nodes.Alias() | nodes.ColumnDefinition() | nodes.Field() | nodes.NamedWindow():
                names.add(node.name)
            case nodes.CommonTable():
                names.update((node.name, *node.columns))
            case nodes.Join():
                names.update(node.using)
            case nodes.Target():
                names.add(node.label)
    return frozenset(filter(None, names))
