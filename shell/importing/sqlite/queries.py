"""Carries the types of rewritten expressions through queries, and checks what the queries sort and compare."""

from collections.abc import Container

from sqlglot import exp

from exdbsql.shell.importing.sqlite.comparisons import NO_AFFINITY, outputs, unify
from exdbsql.shell.importing.sqlite.operands import is_nocase, refusal, require_comparable
from exdbsql.shell.importing.sqlite.syntax import fold
from exdbsql.shell.importing.translation.expressions import Node


def prepared(tree: Node, views: Container[str]) -> Node:
    """Prepares a parsed query for translation. `views` has the folded names of all views."""
    for table in tree.find_all(exp.Table):
        table.meta[NO_AFFINITY] = fold(table.name) in views
    for query in list(tree.find_all(exp.Select)):
        _rename_duplicates(query)
    _keep_positions(tree)
    return tree


def _rename_duplicates(query: Node) -> None:
    """Names a repeated output column as SQLite does: id, id:1, id:2."""
    names = [fold(each.output_name) for each in query.selects]
    for position, each in enumerate(list(query.selects)):
        if (earlier := names[:position].count(names[position])) and isinstance(each, exp.Column) and not each.is_star:
            each.replace(each.as_(f"{each.name}:{earlier}", quoted=True))


def _keep_positions(tree: Node) -> None:
    """Hides the positions in ORDER BY from sqlglot, which would replace them by names that can be ambiguous."""
    for key in list(tree.find_all(exp.Ordered)):
        if isinstance(key.this, exp.Collate) and key.this.this.is_int:
            raise refusal(key.this)
        if key.this.is_int and isinstance(key.parent.parent, exp.Query):
            key.set("this", exp.var(key.this.sql()))


def ordered(node: Node) -> Node:
    """Checks the column that a position in ORDER BY stands for."""
    if isinstance(node.this, exp.Var):
        require_comparable(outputs(node.parent.parent, int(node.this.name) - 1)[0])
    return node


def column(node: Node) -> Node:
    """Gives a reference to the output of a query the type that this output has after its rewrite."""
    source = _source(node) if node.table else node.find_ancestor(exp.Select, exp.SetOperation)
    if source is not None and source.meta.get(NO_AFFINITY, True):
        node.meta[NO_AFFINITY] = True
    query = source.this if isinstance(source, exp.CTE) else source
    if source and isinstance(query, exp.Query):
        names = source.alias_column_names or query.named_selects
        if node.name in names:
            node.type = outputs(query, names.index(node.name))[0].type
    return node


def _source(reference: Node) -> Node | None:
    """Returns the table, subquery or WITH query that a qualified column comes from."""
    table, scope = None, reference
    while scope := scope.parent:
        sources = (each.this for each in scope.iter_expressions() if isinstance(each, exp.From | exp.Join))
        table = table or next((each for each in sources if each.alias_or_name == reference.table), None)
        if isinstance(table, exp.Subquery):
            return table
        for cte in scope.ctes if isinstance(scope, exp.Query) else ():
            if table and cte.alias == table.name:
                return cte
    return table


def select(node: Node) -> Node:
    """Checks the columns that DISTINCT compares."""
    for each in node.selects if node.args.get("distinct") else ():
        require_comparable(each.unalias())
    return node


def compound(node: Node) -> Node:
    """Gives each column of UNION, INTERSECT or EXCEPT one type. SQLite evaluates these from left to right."""
    for position in range(len(node.selects)):
        if not all(map(is_nocase, operands := outputs(node, position))):
            if is_nocase(operands[0]):
                raise refusal(node)
            common = unify(node, operands)
            outputs(node, position)[0].type = common
        if node.args.get("distinct"):
            require_comparable(outputs(node, position)[0])
    if isinstance(node, exp.Intersect) and isinstance(node.this, exp.SetOperation):
        node.set("this", exp.Subquery(this=node.this))
    return node


def subquery(node: Node) -> Node:
    """A scalar subquery gives its first row, where the target would raise an error."""
    if isinstance(node.parent, exp.From | exp.Join) or not isinstance(node.this, exp.Query):
        return node
    node.type = outputs(node, 0)[0].type
    scalar = isinstance(node.parent, exp.Alias | exp.Binary | exp.Func | exp.Select | exp.Ordered)
    if scalar and isinstance(node.this, exp.Select) and not node.this.args.get("limit"):
        node.this.limit(1, copy=False)
    return node
