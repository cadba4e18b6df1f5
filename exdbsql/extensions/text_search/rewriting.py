"""``ts_rewrite`` (PostgreSQL's manual, section 12.4.2.1).

Chains of AND and of OR become one node with sorted operands, so a target matches any subset of them in any order.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

from exdbsql.extensions.text_search.tsquery import AND, MAX_NODES, OR, Node, Operand, TsQuery, lexeme_order
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import yielding

MAX_DEPTH: Final = 100


class _Tree(NamedTuple):
    """A node with its operands from right to left. Trees with the same `key` match."""

    node: Node
    children: list[_Tree]
    key: Any


def _tree(query: TsQuery, *, joins_chains: bool) -> _Tree:
    stack: list[tuple[_Tree, int]] = []  # with the depth
    for node in yielding(query.nodes):
        children: list[_Tree] = []
        depth = 0
        for child, own in reversed([stack.pop() for _ in range(node.arity)]):
            if joins_chains and child.node == node and node in (AND, OR):
                child.children.extend(children)
                children, depth = child.children, max(depth, own)
            else:
                children.insert(0, child)
                depth = max(depth, own + 1)
        if depth > MAX_DEPTH:
            message = f"ts_rewrite supports at most {MAX_DEPTH} levels of operators"
            raise DataError(message, sqlstate=sqlstate.STATEMENT_TOO_COMPLEX)
        stack.append((_Tree(node, children, None), depth))
    return stack[0][0]


def _sorted(tree: _Tree) -> _Tree:
    node, children = tree.node, list(map(_sorted, tree.children))
    if isinstance(node, Operand):
        return _Tree(node, [], (0, lexeme_order(node.lexeme)))
    if node in (AND, OR):
        children.sort(key=lambda child: child.key)
    return _Tree(node, children, (-node.code, -len(children), [child.key for child in children], -node.distance))


def _replaced(tree: _Tree, target: _Tree, replacement: _Tree | None) -> _Tree | None:
    if tree.key == target.key:
        return replacement
    if not tree.children:
        return tree
    children, added = tree.children, None
    if tree.node == target.node and tree.node in (AND, OR):
        wanted, others = [child.key for child in reversed(target.children)], []
        for child in yielding(children):
            if wanted and child.key == wanted[-1]:
                wanted.pop()
            else:
                others.append(child)
        if not wanted:
            added = replacement and _sorted(replacement)
            children = sorted([*others, added] if added else others, key=lambda child: child.key)
    kept = [new for old in children if (new := old if old is added else _replaced(old, target, replacement))]
    return tree._replace(children=kept) if len(kept) >= tree.node.arity else kept[0] if kept else None


def _postfix(tree: _Tree) -> Iterator[Node]:
    """PostgreSQL pairs the first two operands of a chain, and then adds the others from the last."""
    for child in (*tree.children[2:], *tree.children[1::-1]):
        yield from _postfix(child)
    yield from [tree.node] * max(len(tree.children) - 1, 1)


def rewrite(query: TsQuery, rules: Iterable[Sequence[TsQuery]]) -> TsQuery:
    """For each pair of a target and a replacement, replace all occurrences. An empty replacement removes them."""
    for target, replacement in rules:
        if query.nodes and target.nodes:
            tree, wanted = (_sorted(_tree(one, joins_chains=True)) for one in (query, target))
            made = _replaced(tree, wanted, _tree(replacement, joins_chains=False) if replacement.nodes else None)
            query = TsQuery(islice(_postfix(made), MAX_NODES + 1) if made else ())
    return query


def normalized(query: TsQuery) -> TsQuery:
    """The query with the operands of each chain in order."""
    return TsQuery(_postfix(_sorted(_tree(query, joins_chains=True)))) if query.nodes else query
